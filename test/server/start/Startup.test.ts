/** Tests the checks of a server's settings, and the limits that its system imposes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { defaults } from "../../../src/domain/Settings.ts"
import * as ConnectionLimits from "../../../src/layers/http/ConnectionLimits.ts"
import * as StatusLimits from "../../../src/server/health/LimitAdvice.ts"
import * as OpenFileLimit from "../../../src/server/ports/OpenFileLimit.ts"
import { describe as describeSetting, type Key, keys } from "../../../src/server/settings/ServerSettings.ts"
import * as SettingNames from "../../../src/server/settings/SettingNames.ts"
import { checkNumbers } from "../../../src/server/start/Startup.ts"
import { withLog } from "../../layers/peerNode.ts"

const problemOf = (values: Parameters<typeof checkNumbers>[0]["values"]) =>
  Effect.map(Effect.flip(checkNumbers({ values })), ({ message }) => message)

describe("the settings of a server", () => {
  it.effect("give Raft its settings, without defaults", () =>
    Effect.gen(function*() {
      const values = { electionTimeoutMs: "100-250", snapshotEntries: 7, leaseReads: true, storeBytesMax: 9000 }
      assert.deepStrictEqual(yield* checkNumbers({ values, raft: { snapshotEntries: 8, preVote: true } }), {
        electionTimeoutMsMin: 100,
        electionTimeoutMsMax: 250,
        snapshotEntries: 8,
        leaseReads: true,
        preVote: true
      })
    }))

  it.effect("have a range, and the error names the setting as its reader knows it", () =>
    Effect.gen(function*() {
      assert.strictEqual(
        yield* problemOf({ waitingBytesMax: 0 }),
        "--waiting-bytes-max 0: expected a whole number above 0"
      )
      assert.include(yield* problemOf({ logSegmentBytes: 1 }), "--log-segment-bytes 1: expected 65536 to ")
      assert.include(yield* problemOf({ electionTimeoutMs: "5" }), "--election-timeout-ms 5: expected MIN-MAX")
      const inVariables = Effect.provideService(
        problemOf({ sessionsMax: 0 }),
        SettingNames.SettingNames,
        SettingNames.variable
      )
      assert.include(yield* inVariables, "TITAN_SESSIONS must be a whole number above 0")
    }))

  it("have a flag for every setting that exists", () => {
    const flags = keys.map((key) => describeSetting(key).flag)
    assert.strictEqual(new Set(flags).size, flags.length)
    assert.strictEqual(SettingNames.option("certificate"), "tls.certificate")
    assert.strictEqual(SettingNames.variable("peers"), "TITAN_PEERS")
    assert.strictEqual(SettingNames.flag("preVote"), "preVote")
    for (const [setting, flag] of Object.entries(StatusLimits.flags)) {
      assert.strictEqual(SettingNames.flag(setting as Key), flag)
    }
    assert.include(Object.keys(defaults), "preVote")
  })
})

const given = { connectionsMax: 12_000, waitingRequestsMax: 8, waitingBytesMax: 9 }

describe("the maximum number of client connections", () => {
  it.effect("is lowered to the system's limit of open files, with a warning", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const warnings = Effect.map(Queue.clear(lines), (all) => all.filter(({ level }) => level === "Warn"))
        assert.strictEqual((yield* OpenFileLimit.withinFileLimit(given, "n1", 1 << 20)).connectionsMax, 12_000)
        assert.deepStrictEqual(yield* warnings, [])
        assert.strictEqual((yield* OpenFileLimit.withinFileLimit(given, "n1", 1024)).connectionsMax, 640)
        const [said] = yield* warnings
        assert.include(said?.text, "fewer client connections than --connections-max")
        assert.deepInclude(said?.annotations, { node: "n1", openFilesMax: 1024, connectionsMax: 640 })
      })
    ))

  it("leaves file descriptors for other servers and for the process's own files", () => {
    assert.strictEqual(ConnectionLimits.limitClients(12_000, 1 << 20), 12_000)
    assert.strictEqual(ConnectionLimits.limitClients(12_000, Infinity), 12_000)
    assert.strictEqual(ConnectionLimits.limitClients(12_000, 1024), 640)
    assert.strictEqual(ConnectionLimits.limitClients(12_000, 100), 16)
  })
})
