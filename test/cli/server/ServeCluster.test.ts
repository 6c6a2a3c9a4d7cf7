/** @module-tag slow */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { execFile } from "node:child_process"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import { Storage } from "../../../src/services/Storage.ts"
import { withoutStrain } from "../../processes/Strain.ts"
import * as Titan from "../titan.ts"

const stackTrace = /\n\s+at /

/** Starts a cluster of one server, and waits until it leads. */
const serve = (port: number, path: string) =>
  Effect.gen(function*() {
    const url = `http://127.0.0.1:${port}`
    const server = yield* Titan.start(["serve", "--id", "n1", "--peer", `n1=${url}`, "--data-dir", path])
    yield* server.printed(/leads the cluster/)
    const titan = (...args: ReadonlyArray<string>) => Titan.run([...args, "--endpoint", url])
    const here = (...args: ReadonlyArray<string>) => Titan.runHere([...args, "--endpoint", url])
    return { server, url, titan, here }
  })

describe("one server", () => {
  it.live("accepts put, get, list, delete and status, which print their results and exit with 0", () =>
    Effect.gen(function*() {
      const { here, titan, url } = yield* serve(yield* Titan.freePorts(1), yield* Titan.directory)
      const put = yield* titan("put", "a/b", "hello")
      assert.strictEqual(put.code, 0)
      // The first index of a new cluster depends on the clock.
      const revision = Number(/^revision (\d+)\n$/.exec(put.stdout)?.[1])
      assert.isAbove(revision, 2 ** 32)
      assert.deepInclude(yield* titan("get", "a/b"), { code: 0, stdout: "hello" })
      const saved = yield* titan("snapshot", "save", "-")
      assert.match(saved.stderr, /^saved cluster \w+ at index \d+ of term \d+ to standard output: \d+ bytes, from http/)
      const piped = yield* Titan.run(["put", "bin", "-", "--endpoint", url, "--json"], { stdin: "x\0y" })
      assert.deepInclude(piped, { code: 0, stdout: `{"revision":${revision + 2}}\n` })
      assert.strictEqual((yield* titan("get", "bin")).stdout, "x\0y")
      assert.deepStrictEqual(JSON.parse((yield* here("get", "a/b", "--json")).stdout), {
        key: "a/b",
        value: "aGVsbG8=",
        revision,
        version: 1
      })
      const listed = JSON.parse((yield* here("list", "a/", "--json")).stdout) as { items: Array<{ key: string }> }
      assert.deepStrictEqual(listed.items.map((item) => item.key), ["a/b"])
      assert.match(
        withoutStrain((yield* here("status")).stdout),
        /n1 +Leader +\d+ .* ok\n1 of 1 voter is up, and 1 must be, so none may fail now$/
      )
      assert.deepInclude(yield* here("delete", "a/b"), { code: 0, stdout: `deleted at revision ${revision + 4}` })
    }))

  it.live("makes commands exit with 3 for a missing key or an unmet condition, with the error on stderr, as JSON with --json", () =>
    Effect.gen(function*() {
      const { here } = yield* serve(yield* Titan.freePorts(1), yield* Titan.directory)
      assert.deepInclude(yield* here("get", "k"), { code: 3, stdout: "", stderr: "titan: k: not found" })
      assert.strictEqual((yield* here("delete", "k")).code, 3)
      assert.strictEqual((yield* here("put", "k", "v", "--if-revision", "0")).code, 0)
      const exists = yield* here("put", "k", "v", "--if-revision", "0", "--json")
      assert.strictEqual(exists.code, 3)
      const error = JSON.parse(exists.stderr) as { _tag: string; outcome: string }
      assert.deepStrictEqual([error._tag, error.outcome], ["RevisionMismatch", "not-applied"])
    }))

  it.live("exits with 0 on SIGTERM and SIGINT, even if both arrive, and keeps its data", () =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(1)
      const path = yield* Titan.directory
      for (const [i, signal] of (["SIGTERM", "SIGINT"] as const).entries()) {
        const { server, titan } = yield* serve(port, path)
        if (i > 0) assert.strictEqual((yield* titan("get", "k")).stdout, "v")
        else assert.strictEqual((yield* titan("put", "k", "v")).code, 0)
        server.process.kill(signal)
        server.process.kill(signal === "SIGTERM" ? "SIGINT" : "SIGTERM")
        assert.strictEqual((yield* server.ended).code, 0)
      }
    }))

  it.live("exits with 1 if its port is in use, and says what to do", () =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(1)
      const path = yield* Titan.directory
      yield* serve(port, path)
      const peers = ["--id", "n1", "--peer", `n1=http://127.0.0.1:${port}`]
      const taken = yield* Titan.run(["serve", ...peers, "--data-dir", yield* Titan.directory])
      assert.strictEqual(taken.code, 1)
      assert.include(taken.stderr, `cannot listen on 127.0.0.1:${port}: the port is in use`)
      assert.notMatch(taken.stderr, stackTrace)
    }))

  it.live(
    "exits with 1 if its directory stays in use, and starts if the other server stops",
    () =>
      Effect.gen(function*() {
        const port = yield* Titan.freePorts(1)
        const path = yield* Titan.directory
        const first = yield* serve(port, path)
        const args = ["serve", "--id", "n1", "--peer", `n1=http://127.0.0.1:${port}`, "--data-dir", path]
        const locked = yield* Titan.run(args)
        assert.strictEqual(locked.code, 1)
        assert.match(locked.stderr, /^titan: .*in use by process/m)
        assert.notMatch(locked.stderr, stackTrace)
        const next = yield* Titan.start(args)
        yield* next.printed(/still uses this directory/)
        first.server.process.kill("SIGTERM")
        yield* next.printed(/leads the cluster/)
      }),
    { tags: "long/faults" }
  )
})

describe("a member of a cluster of three", () => {
  const peersOf = (port: number) =>
    ["n1", "n2", "n3"].flatMap((id, i) => ["--peer", `${id}=http://127.0.0.1:${port + i}`])

  it.live("needs no --peer for members whose addresses are in its data directory", () =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(3)
      const path = yield* Titan.directory
      const args = (count: number) => ["serve", "--id", "n1", "--data-dir", path, ...peersOf(port).slice(0, 2 * count)]
      for (const count of [3, 2]) {
        const running = yield* Titan.start(args(count))
        yield* running.printed(/listening/)
        running.process.kill("SIGTERM")
        assert.strictEqual((yield* running.ended).code, 0)
      }
    }))

  it.live("starts without the addresses of some members, and logs a warning", () =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(3)
      const path = yield* Titan.directory
      // A directory from a transport that finds servers by name has no addresses.
      yield* Effect.gen(function*() {
        const storage = yield* Storage
        yield* storage.recover(Configuration.ofVoters(["n1", "n2", "n3"]))
        yield* storage.persist({ hardState: { term: 1, votedFor: "n1" }, install: undefined, entries: [] })
      }).pipe(Effect.provide(StorageFile.layer({ directory: path, clusterId: "c", nodeId: "n1" })))
      const running = yield* Titan.start(["serve", "--id", "n1", "--data-dir", path, ...peersOf(port).slice(0, 4)])
      yield* running.printed(/cannot connect to members without a known address: .*"members":"n3"/)
      yield* running.printed(/listening/)
    }))

  it.live("redirects no client to an address where another server refused it", () =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(4)
      const foreign = yield* serve(port + 3, yield* Titan.directory)
      const urls = ["n1", "n2", "n3"].map((id, i) => `${id}=http://127.0.0.1:${port + i}`)
      const server = Effect.fnUntraced(function*(id: string, path: string, peers: ReadonlyArray<string>) {
        const running = yield* Titan.start(
          ["serve", "--id", id, "--data-dir", path, ...peers.flatMap((peer) => ["--peer", peer]), ...Titan.patient]
        )
        yield* running.printed(/leads the cluster|follows a leader/)
        return running
      })
      const paths = [yield* Titan.directory, yield* Titan.directory, yield* Titan.directory]
      const starting = yield* Effect.forEach(["n1", "n2", "n3"], (id, i) => server(id, paths[i] ?? "", urls), {
        concurrency: 3
      })
      const url = `http://127.0.0.1:${port}`
      const { stdout } = yield* Titan.runHere(["status", "--endpoint", url, "--json"])
      const leader = /"leader":\{"id":"(n\d)"/.exec(stdout)?.[1] ?? ""
      const follower = leader === "n1" ? "n2" : "n1"
      const at = Number(follower.slice(1)) - 1
      const mistaken = urls.map((peer) => peer.startsWith(leader) ? `${leader}=${foreign.url}` : peer)
      const killed = starting[at] ?? assert.fail("three servers")
      killed.process.kill("SIGKILL")
      yield* killed.ended
      const again = yield* server(follower, paths[at] ?? "", mistaken)
      yield* again.printed(/a peer refused this server/)
      // It finds the leader at the address in the configuration, and redirects clients there.
      const answer = yield* Effect.promise(() =>
        fetch(`http://127.0.0.1:${port + at}/v1/kv/k`, { method: "PUT", body: "x", redirect: "manual" })
      ).pipe(Effect.repeat({ until: ({ status }) => status !== 503, schedule: Schedule.spaced(20), times: 500 }))
      assert.strictEqual(answer.status, 307)
      const place = `http://127.0.0.1:${port + Number(leader.slice(1)) - 1}`
      assert.strictEqual(answer.headers.get("location"), `${place}/v1/kv/k`)
      assert.strictEqual((yield* foreign.titan("get", "k")).code, 3)
    }), { tags: "long/cli" })
})

describe("a command without a reachable server", () => {
  it.live("exits with 4 and says that nothing was applied, with the reason for each endpoint", () =>
    Effect.gen(function*() {
      const endpoint = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
      const put = yield* Titan.runHere(["put", "k", "v", "--endpoint", endpoint, "--timeout-ms", "2000"])
      assert.strictEqual(put.code, 4)
      assert.include(put.stderr, "not applied")
      assert.include(put.stderr, `${endpoint}: connect ECONNREFUSED`)
      const status = yield* Titan.run(["status"], { env: { TITAN_ENDPOINTS: endpoint } })
      assert.strictEqual(status.code, 4)
      assert.include(status.stdout, `${endpoint}  does not answer: connect ECONNREFUSED`)
    }))
})

const isAlive = (pid: number): boolean => {
  try {
    process.kill(pid, 0)
    return true
  } catch {
    return false
  }
}

const gone = (pids: ReadonlyArray<number>) =>
  Effect.gen(function*() {
    while (pids.some(isAlive)) yield* Effect.sleep("10 millis")
  })

describe("titan dev", () => {
  const dev = Effect.gen(function*() {
    const port = yield* Titan.freePorts(3)
    const path = yield* Titan.directory
    const args = ["dev", "--port", String(port), "--data-dir", path, ...Titan.patient]
    const cluster = yield* Titan.start(args, { env: { TITAN_LOG_LEVEL: "info" } })
    const printed = yield* cluster.printed(/-X DELETE/)
    const endpoints = [0, 1, 2].flatMap((i) => ["--endpoint", `http://127.0.0.1:${port + i}`])
    const put = Titan.runHere(["put", "k", "v", "--timeout-ms", "30000", ...endpoints])
    return { args, cluster, port, printed, put }
  })

  /** Returns the process ids of the servers. */
  const pids = (parent: number | undefined) =>
    Effect.callback<ReadonlyArray<number>>((resume) => {
      execFile("ps", ["-o", "pid=", "--ppid", String(parent)], (_, stdout) => {
        resume(Effect.succeed(stdout.trim().split(/\s+/).map(Number)))
      })
    })

  it.live("runs three servers, prints URLs and curl commands, and stops all servers on Ctrl-C with exit code 0", () =>
    Effect.gen(function*() {
      const { args, cluster, port, printed, put } = yield* dev
      for (const i of [0, 1, 2]) assert.include(printed, `n${i + 1}  http://127.0.0.1:${port + i}`)
      assert.include(printed, `curl -L -X PUT --data-binary hello http://127.0.0.1:${port}/v1/kv/greeting`)
      assert.strictEqual((yield* put).code, 0)
      const second = yield* Titan.run(args)
      assert.strictEqual(second.code, 1)
      assert.include(second.stderr, "is in use by another titan dev")
      const elsewhere = yield* Titan.directory
      const third = yield* Titan.run(args.map((arg, i) => args[i - 1] === "--data-dir" ? elsewhere : arg))
      assert.strictEqual(third.code, 1)
      assert.include(third.stderr, `port ${port} cannot be used`)
      const servers = yield* pids(cluster.process.pid)
      assert.strictEqual(servers.length, 3)
      const leaders = (text: string) => text.match(/leads the cluster/g)?.length
      const before = leaders(yield* cluster.printed(/leads the cluster/))
      cluster.process.kill("SIGINT")
      const { code, stderr, stdout } = yield* cluster.ended
      assert.strictEqual(code, 0)
      assert.deepStrictEqual(servers.filter(isAlive), [])
      // They stop together, and none transfers its leadership to one that stops next.
      assert.strictEqual(leaders(stdout + stderr), before)
    }))

  it.live(
    "reports a killed server and keeps the others running; the servers stop if titan dev is killed",
    () =>
      Effect.gen(function*() {
        const { cluster, put } = yield* dev
        const servers = yield* pids(cluster.process.pid)
        assert.strictEqual(servers.length, 3)
        process.kill(servers[0] ?? 0, "SIGKILL")
        yield* cluster.printed(/n[123] was stopped by SIGKILL; the others keep running/)
        assert.strictEqual((yield* put).code, 0)
        cluster.process.kill("SIGKILL")
        yield* gone(servers)
      }),
    { tags: "long/cli" }
  )
})
