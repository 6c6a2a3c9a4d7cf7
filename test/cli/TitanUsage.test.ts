import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { deriveClusterId } from "../../src/server/settings/ClusterSettings.ts"
import { version } from "../../src/services/status/ServerStatus.ts"
import * as Titan from "./titan.ts"

const peer = "n1=http://127.0.0.1:7101"
const stackTrace = /\n\s+at /

describe("usage errors", () => {
  const cases: ReadonlyArray<[string, ReadonlyArray<string>, string]> = [
    ["an unknown command", ["bogus"], "bogus"],
    ["an unknown flag", ["get", "k", "--bogus"], "--bogus"],
    ["a command of etcdctl", ["del", "k"], "Did you mean this?\n    titan delete\n"],
    ["a command of redis-cli", ["set", "k", "v"], "Did you mean this?\n    titan put\n"],
    ["a subcommand of etcdctl", ["lease", "timetolive", "7"], "Did you mean this?\n    titan lease list LEASE\n"],
    ["a flag of etcdctl", ["get", "k", "--rev", "7"], "Did you mean this?\n    --revision\n"],
    ["a missing argument", ["get"], "KEY"],
    ["a missing id", ["serve"], "--id"],
    ["a recovery without --as-single-node", ["recover", "--data-dir", "d"], "--as-single-node is missing"],
    ["no peers", ["serve", "--id", "n1"], "--peer"],
    [
      "a peer named twice",
      ["serve", "--id", "n1", "--peer", peer, "--peer", "n1=http://127.0.0.1:7102"],
      "n1 is named twice"
    ],
    [
      "two peers at one URL",
      ["serve", "--id", "n1", "--peer", peer, "--peer", "n2=http://127.0.0.1:7101"],
      "n1 and n2 have the same URL"
    ],
    ["peers without this server", ["serve", "--id", "n2", "--peer", peer], "n2 itself is missing"],
    ["a peer with an invalid URL", ["serve", "--id", "n1", "--peer", "n1=nowhere"], "not a URL"],
    [
      "a peer with a port that is too high",
      ["serve", "--id", "n1", "--peer", "n1=http://127.0.0.1:99999"],
      "--peer n1=http://127.0.0.1:99999: the port must be at most 65535"
    ],
    [
      "a cluster to join at a port that is too high",
      ["serve", "--id", "n4", "--listen", "127.0.0.1:7104", "--join", "http://127.0.0.1:99999"],
      "the port must be at most 65535"
    ],
    ["a peer without an id", ["serve", "--id", "n1", "--peer", "http://127.0.0.1:7101"], "ID=URL"],
    [
      "a joining server without an address",
      ["serve", "--id", "n4", "--join", "http://127.0.0.1:7101"],
      "--listen HOST:PORT is needed"
    ],
    [
      "a cluster to join without a URL",
      ["serve", "--id", "n4", "--listen", "127.0.0.1:7104", "--join", "n1"],
      "--join n1: must be a URL"
    ],
    [
      "a joining server that listens on every address",
      ["serve", "--id", "n4", "--listen", "0.0.0.0:7104", "--join", "http://127.0.0.1:7101"],
      "add --peer n4=http://HOST:7104"
    ],
    [
      "a joining server with other peers",
      ["serve", "--id", "n4", "--listen", "127.0.0.1:7104", "--join", "http://127.0.0.1:7101", "--peer", peer],
      "gets the members from the cluster"
    ],
    [
      "a server that joins itself",
      ["serve", "--id", "n4", "--listen", "127.0.0.1:7104", "--join", "http://127.0.0.1:7104"],
      "this is n4 itself"
    ],
    [
      "a learner in a new cluster",
      ["serve", "--id", "n1", "--peer", peer, "--learner"],
      "--learner needs --join"
    ],
    [
      "a log file size that is too small",
      ["serve", "--id", "n1", "--peer", peer, "--log-segment-bytes", "65535"],
      "--log-segment-bytes 65535: expected 65536 to 1073741824"
    ],
    [
      "a log file size that is too large",
      ["serve", "--id", "n1", "--peer", peer, "--log-segment-bytes", "1073741825"],
      "--log-segment-bytes 1073741825: expected 65536 to 1073741824"
    ],
    ["a limit of no sessions", ["serve", "--id", "n1", "--peer", peer, "--sessions", "0"], "--sessions"],
    ["an invalid id of a member", ["member", "remove", "a b"], "a b: an id has 1 to 64 characters"],
    ["a member with an invalid URL", ["member", "add", "n4", "n4:7104"], "n4:7104: must be a URL"],
    ["a member without a URL", ["member", "add", "n4"], "URL"],
    ["a server that replaces itself", ["member", "replace", "n3", "n3=http://127.0.0.1:7103"], "needs a new id"],
    ["a server that must keep its id", ["member", "replace", "n3", "n3"], "run titan member remove n3 first"],
    ["a replacement with an invalid URL", ["member", "replace", "n3", "n4=7104"], "7104: must be a URL"],
    ["an unknown subcommand of member", ["member", "burn", "n1"], "burn"],
    ["an invalid id of a new leader", ["transfer-leader", "a b"], "a b: an id has 1 to 64 characters"],
    ["a bad id", ["serve", "--id", "a b", "--peer", peer], "--id \"a b\""],
    ["an invalid listen address", ["serve", "--id", "n1", "--peer", peer, "--listen", "7101"], "HOST:PORT"],
    [
      "an invalid election timeout",
      ["serve", "--id", "n1", "--peer", peer, "--election-timeout-ms", "fast"],
      "MIN-MAX"
    ],
    ["settings that contradict each other", ["serve", "--id", "n1", "--peer", peer, "--heartbeat-ms", "140"], "140"],
    ["text instead of a number", ["get", "k", "--timeout-ms", "soon"], "--timeout-ms"],
    ["an empty key", ["get", ""], "must not be empty"],
    ["a key that is not UTF-8", ["get", "a\ufffd"], "the key is not valid UTF-8"],
    ["a value that is not UTF-8", ["put", "k", "\ufffd"], "to read any bytes from stdin"],
    ["a key that is too long", ["put", "k".repeat(4097), "v"], "4096"],
    [
      "a revision that is no number",
      ["put", "k", "v", "--if-revision", "abc"],
      "--if-revision: \"abc\". Expected: a whole number"
    ],
    ["a revision with a fraction", ["put", "k", "v", "--if-revision", "1.5"], "Expected: a whole number"],
    ["a negative revision", ["put", "k", "v", "--if-revision", "-1"], "--if-revision"],
    ["an invalid endpoint", ["get", "k", "--endpoint", "localhost"], "--endpoint localhost"],
    ["a limit of 0 keys", ["list", "--limit", "0"], "--limit"],
    ["no servers", ["dev", "--nodes", "0"], "--nodes"],
    ["invalid server settings for dev", ["dev", "--snapshot-entries", "0"], "--snapshot-entries"],
    [
      "a limit of 0 bytes between snapshots",
      ["serve", "--id", "n1", "--peer", peer, "--snapshot-bytes", "0"],
      "--snapshot-bytes"
    ],
    [
      "a snapshot chunk that is too large",
      ["serve", "--id", "n1", "--peer", peer, "--snapshot-chunk-bytes", "9999999"],
      "9999999"
    ],
    ["a clock drift of 100 percent", ["serve", "--id", "n1", "--peer", peer, "--clock-drift-percent", "100"], "(100)"],
    ["an unknown consistency", ["get", "k", "--consistency", "eventual"], "--consistency"],
    ["a min-index without stale", ["list", "--min-index", "3"], "--min-index: only with --consistency stale"],
    ["a negative min-index", ["get", "k", "--consistency", "stale", "--min-index", "-1"], "--min-index -1"],
    ["an unknown subcommand of snapshot", ["snapshot", "burn"], "burn"],
    ["a missing settings file", ["status", "--config", "/nowhere.toml"], "/nowhere.toml"]
  ]
  for (const [what, args, named] of cases) {
    it.live(`${what} ends with exit code 2 and a message on stderr that names the problem`, () =>
      Effect.gen(function*() {
        const { code, stderr, stdout } = yield* Titan.runHere(args)
        assert.strictEqual(code, 2, stderr)
        assert.include(stderr, named)
        assert.notMatch(stderr, stackTrace)
        assert.strictEqual(stdout, "")
      }))
  }

  it.live("a value from stdin that is too large for any server is refused before it is sent", () =>
    Effect.gen(function*() {
      const { code, stderr } = yield* Titan.run(["put", "k", "-"], { stdin: "x".repeat((8 << 20) + 1) })
      assert.strictEqual(code, 2)
      assert.include(stderr, "8388608")
    }))
})

describe("the sources of settings", () => {
  const heartbeat = (
    path: string,
    given: { readonly flag?: string; readonly env?: string; readonly file?: string; readonly json?: boolean }
  ) =>
    Effect.gen(function*() {
      const file = join(path, given.json === true ? "titan.json" : "titan.toml")
      if (given.file !== undefined) {
        writeFileSync(file, given.json === true ? `{"heartbeat-ms": ${given.file}}` : `heartbeat-ms = ${given.file}\n`)
      }
      const args = ["serve", "--id", "n1", "--peer", peer, ...(given.file === undefined ? [] : ["--config", file])]
      const { stderr } = yield* Titan.runHere(
        given.flag === undefined ? args : [...args, "--heartbeat-ms", given.flag],
        given.env === undefined ? {} : { TITAN_HEARTBEAT_MS: given.env }
      )
      return /--heartbeat-ms \((\d+)\)/.exec(stderr)?.[1]
    })

  it.live("a flag has priority over a variable, and a variable over the file, TOML or JSON", () =>
    Effect.gen(function*() {
      const path = yield* Titan.directory
      assert.strictEqual(yield* heartbeat(path, { flag: "111", env: "112", file: "113" }), "111")
      assert.strictEqual(yield* heartbeat(path, { env: "112", file: "113" }), "112")
      assert.strictEqual(yield* heartbeat(path, { file: "113" }), "113")
      assert.strictEqual(yield* heartbeat(path, { file: "114", json: true }), "114")
    }))

  it.live("peers come from TITAN_PEERS, separated by commas, or from an array in the file", () =>
    Effect.gen(function*() {
      const path = yield* Titan.directory
      const file = join(path, "titan.toml")
      writeFileSync(file, "peers = [\"n8=http://127.0.0.1:1\", \"n9=http://127.0.0.1:2\"]\n")
      const fromFile = yield* Titan.runHere(["serve", "--id", "n1"], { TITAN_CONFIG: file })
      assert.include(fromFile.stderr, "given are n8, n9")
      const fromEnv = yield* Titan.runHere(["serve", "--id", "n1", "--config", file], {
        TITAN_PEERS: "n6=http://127.0.0.1:1, n7=http://127.0.0.1:2"
      })
      assert.include(fromEnv.stderr, "given are n6, n7")
    }))

  it.live("a switch is true or false in variables and files, and anything else is a usage error", () =>
    Effect.gen(function*() {
      const path = yield* Titan.directory
      const file = join(path, "titan.toml")
      const serve = ["serve", "--id", "n1", "--peer", peer]
      // The error about the drift comes after `lease-reads` was parsed.
      writeFileSync(file, "lease-reads = true\nclock-drift-percent = 100\n")
      assert.include((yield* Titan.runHere([...serve, "--config", file])).stderr, "--clock-drift-percent (100)")
      const unclear = yield* Titan.runHere(serve, { TITAN_LEASE_READS: "perhaps" })
      assert.strictEqual(unclear.code, 2)
      assert.include(unclear.stderr, "\"perhaps\". Expected: true or false")
    }))

  it.live("a setting with a fixed set of words accepts no other word, and the usage error quotes it", () =>
    Effect.gen(function*() {
      const path = yield* Titan.directory
      const file = join(path, "titan.toml")
      writeFileSync(file, "peer-protocol = \"tcp\"\n")
      const serve = ["serve", "--id", "n1", "--peer", peer]
      const inFile = yield* Titan.runHere([...serve, "--config", file])
      assert.strictEqual(inFile.code, 2)
      assert.include(inFile.stderr, `${file}: peer-protocol: expected one of frames, rpc, found "tcp"`)
      const expected = "--peer-protocol: \"tcp\". Expected: one of frames, rpc"
      for (
        const { code, stderr } of [
          yield* Titan.runHere(serve, { TITAN_PEER_PROTOCOL: "tcp" }),
          yield* Titan.runHere([...serve, "--peer-protocol", "tcp"])
        ]
      ) {
        assert.strictEqual(code, 2)
        assert.include(stderr, expected)
      }
    }))

  it.live("an unknown setting is a usage error that names it", () =>
    Effect.gen(function*() {
      const path = yield* Titan.directory
      writeFileSync(join(path, "titan.json"), "{ \"hartbeat-ms\": 20 }")
      const { code, stderr } = yield* Titan.runHere(["status", "--config", join(path, "titan.json")])
      assert.strictEqual(code, 2)
      assert.include(stderr, "hartbeat-ms")
    }))
})

describe("titan", () => {
  it("has the version of package.json", () => {
    const { version: packaged } = JSON.parse(readFileSync(join(import.meta.dirname, "../../package.json"), "utf8")) as {
      version: string
    }
    assert.strictEqual(version, packaged)
  })

  it("derives the cluster id from the name and the URLs of the peers, not from their order", () => {
    const a = new Map([["n1", "http://a"], ["n2", "http://b"]])
    const b = new Map([["n2", "http://b"], ["n1", "http://a"]])
    assert.strictEqual(deriveClusterId("x", a), deriveClusterId("x", b))
    assert.notStrictEqual(deriveClusterId("x", a), deriveClusterId("y", a))
    assert.notStrictEqual(
      deriveClusterId("x", a),
      deriveClusterId("x", new Map([["n1", "http://a"], ["n2", "http://c"]]))
    )
  })

  it.live("exits with 0 after --help and lists the commands", () =>
    Effect.gen(function*() {
      const { code, stdout } = yield* Titan.run(["--help"])
      assert.strictEqual(code, 0)
      for (
        const name of [
          "serve",
          "dev",
          "put",
          "get",
          "delete",
          "list",
          "status",
          "member",
          "transfer-leader",
          "snapshot"
        ]
      ) {
        assert.match(stdout, new RegExp(`^ {2}${name} `, "m"))
      }
    }), { tags: "slow" })

  // `/proc` refuses new directories with ENOENT.
  it.live.skipIf(process.platform !== "linux")(
    "runs without a cache if the home directory can't hold one",
    () =>
      Effect.gen(function*() {
        const env = { HOME: "/proc", XDG_CACHE_HOME: "" }
        assert.deepInclude(yield* Titan.run(["--version"], { env }), { code: 0, stderr: "" })
      })
  )
})
