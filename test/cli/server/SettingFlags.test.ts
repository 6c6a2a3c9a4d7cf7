/** Tests the flags for the settings of a server, and those that `titan dev` passes on. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { shared, toArguments } from "../../../src/cli/server/SettingFlags.ts"
import { settings } from "../../../src/server/settings/ServerSettings.ts"
import { serve } from "../singleServer.ts"
import { runHere } from "../titan.ts"

const check = ["serve", "--id", "n1", "--peer", "n1=http://127.0.0.1:7101", "--print-config"]

describe("the flags of a server", () => {
  it.live("get the values back that toArguments has put into a command line", () =>
    Effect.gen(function*() {
      const args = toArguments({
        electionTimeoutMs: "100-250",
        heartbeatIntervalMs: 40,
        leaseReads: true,
        storeBytesMax: 9000
      })
      assert.deepStrictEqual(args.join(" ").split(" --"), [
        "--store-bytes-max 9000",
        "election-timeout-ms 100-250",
        "heartbeat-ms 40",
        "lease-reads"
      ])
      const { code, stderr, stdout } = yield* runHere([...check, ...args])
      assert.strictEqual(code, 0, stderr)
      for (const line of ["store-bytes-max = 9000", "election-timeout-ms = \"100-250\"", "heartbeat-ms = 40"]) {
        assert.include(stdout, line)
      }
      assert.match(stdout, /^lease-reads = true +# --lease-reads$/m)
      assert.deepStrictEqual(toArguments({ leaseReads: false }), ["--no-lease-reads"])
      assert.deepStrictEqual(toArguments({}), [])
    }))

  it.live("have sections in the help, unlike those of other commands", () =>
    Effect.gen(function*() {
      const helpOf = (command: string) => Effect.map(runHere([command, "--help"]), ({ stdout }) => stdout.split("\n\n"))
      const titlesOf = (help: ReadonlyArray<string>, flag: string) =>
        help.filter((text) => text.includes(`\n  --${flag} `)).map((text) => text.split("\n")[0])
      const help = yield* helpOf("serve")
      assert.deepStrictEqual(
        ["id", "tls-key", "archive", "log-format"].flatMap((flag) => titlesOf(help, flag)),
        ["CLUSTER", "ACCESS AND SECURITY", "BACKUPS", "GENERAL"]
      )
      for (const { flag } of Object.values(settings)) {
        assert.lengthOf(titlesOf(help, flag).filter((title) => title !== "GENERAL"), 1, flag)
      }
      assert.deepStrictEqual(titlesOf(yield* helpOf("dev"), "quota"), ["LIMITS"])
      assert.deepStrictEqual(titlesOf(yield* helpOf("get"), "endpoint"), ["FLAGS"])
    }))

  it("are shared by the servers of titan dev if they don't belong to one of them", () => {
    assert.containsAllKeys(shared, ["heartbeatIntervalMs", "connectionsMax", "storeBytesMax", "peerProtocol"])
    assert.doesNotHaveAnyKeys(shared, ["id", "listen", "peers", "directory", "certificate"])
  })

  it.live("come from variables and files too, and an error names the flag", () =>
    Effect.gen(function*() {
      const printed = yield* runHere([...check, "--store-bytes-max", "1000"], { TITAN_HISTORY_BYTES_MAX: "10" })
      assert.strictEqual(printed.code, 0, printed.stderr)
      assert.match(printed.stdout, /^store-bytes-max = 1000 .*\n(.*\n)*history-bytes-max = 10 /m)
      const refused = yield* runHere([...check, "--store-bytes-max", "1000"], { TITAN_HISTORY_BYTES_MAX: "1000" })
      assert.strictEqual(refused.code, 2)
      assert.include(refused.stderr, "expected less than --store-bytes-max 1000, which includes the history")
      const slow = yield* runHere([...check, "--heartbeat-ms", "100"])
      assert.strictEqual(slow.code, 2)
      assert.include(
        slow.stderr,
        "--heartbeat-ms (100) must be at most half of the MIN of --election-timeout-ms (150)"
      )
    }))

  it.live("take a unit for every size", () =>
    Effect.gen(function*() {
      for (const flag of Object.values(settings).map((one) => one.flag).filter((one) => one.includes("bytes"))) {
        const { stderr, stdout } = yield* runHere([...check, `--${flag}`, "4MiB"], { TITAN_SNAPSHOT_BYTES: "1MB" })
        assert.include(stdout, `\n${flag} = 4194304 `, stderr)
      }
    }))

  it.live("are refused with their unit, and an election timeout with a MIN above its MAX", () =>
    Effect.gen(function*() {
      const problems = [
        [["--store-bytes-max", "64 apples"], "Expected: a whole number of bytes"],
        [["--heartbeat-ms", "1s"], "Expected: a whole number of milliseconds"],
        [["--snapshot-bytes-per-second", "1M"], "Expected: a whole number of bytes, or a size with kB"],
        [["--timeout-ms", "1s"], "Expected: a whole number of milliseconds"],
        [
          ["--election-timeout-ms", "300-100"],
          "the MIN of --election-timeout-ms (300) is greater than the MAX of --election-timeout-ms (100)"
        ]
      ] as const
      for (const [given, message] of problems) {
        const { code, stderr } = yield* runHere(
          given[0] === "--timeout-ms" ? ["get", "k", ...given] : [...check, ...given]
        )
        assert.strictEqual(code, 2)
        assert.include(stderr, message)
        assert.notInclude(stderr, "at least twice")
      }
    }))

  it.live("may limit the store to very little, with a warning, and titan status shows the sizes in bytes", () =>
    Effect.scoped(Effect.gen(function*() {
      const server = yield* serve(["--store-bytes-max", "100"])
      assert.match(server.log, /--store-bytes-max 100 is less than one value may have/)
      assert.strictEqual((yield* server.titan("put", "a", "1")).code, 0)
      assert.match((yield* server.titan("status")).stdout, /the store is full \(\d+ bytes of 100 bytes\) on n1/)
    })))

  it.live("limit values, and the error for a longer one names the flag", () =>
    Effect.scoped(Effect.gen(function*() {
      const server = yield* serve(["--value-bytes-max", "1000"])
      assert.strictEqual((yield* server.titan("put", "a", "x".repeat(1000))).code, 0)
      const { code, stderr } = yield* server.titan("put", "a", "x".repeat(5400))
      assert.strictEqual(code, 1)
      assert.match(stderr, /the whole command has 54\d\d bytes, and 5352 are allowed; .*--value-bytes-max/)
    })))
})
