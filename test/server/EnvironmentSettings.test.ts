/** Tests how a server in a program gets its options from `Config`. */
import { assert, describe, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { read } from "../../src/server/EnvironmentSettings.ts"
import type { Given } from "../../src/server/Options.ts"
import { SettingNames } from "../../src/server/settings/SettingNames.ts"
import { check } from "../../src/server/start/Startup.ts"
import { directory } from "../cli/titan.ts"

const readFrom = (env: Record<string, string>, given: Given = {}) =>
  Effect.provideService(read(given), ConfigProvider.ConfigProvider, ConfigProvider.fromEnv({ env }))

const checked = (env: Record<string, string>) =>
  Effect.flatMap(
    readFrom(env),
    ({ description, name }) => Effect.provideService(check(description), SettingNames, name)
  )

const peers = { n1: "http://127.0.0.1:7101", n2: "http://127.0.0.1:7102" }
const TITAN_PEERS = `n1=${peers.n1}, n2=${peers.n2}`

describe("the variables of titan serve", () => {
  it.effect("give a server in a program its options", () =>
    Effect.gen(function*() {
      const { description: { values } } = yield* readFrom({
        TITAN_ID: "n1",
        TITAN_PEERS,
        TITAN_DATA_DIR: "data/n1",
        TITAN_ELECTION_TIMEOUT_MS: "300-600",
        TITAN_HEARTBEAT_MS: "100",
        TITAN_STORE_BYTES_MAX: "1000000"
      })
      assert.deepInclude(values, {
        id: "n1",
        peers: [`n1=${peers.n1}`, `n2=${peers.n2}`],
        directory: "data/n1",
        storeBytesMax: 1_000_000,
        electionTimeoutMs: "300-600",
        heartbeatIntervalMs: 100
      })
    }))

  it.effect("come after the options in the program", () =>
    Effect.gen(function*() {
      const { description: { values }, name } = yield* readFrom({
        TITAN_ID: "n1",
        TITAN_PEERS,
        TITAN_CLUSTER: "orders"
      }, {
        id: "n2",
        cluster: undefined
      })
      assert.deepInclude(values, { id: "n2", cluster: "orders" })
      assert.deepStrictEqual([name("id"), name("cluster")], ["id", "TITAN_CLUSTER"])
    }))

  it.effect("don't replace an empty option, which is refused", () =>
    Effect.gen(function*() {
      const refused = yield* Effect.flip(readFrom({ TITAN_ID: "n1", TITAN_PEERS }, { directory: "" }))
      assert.include(refused.message, "directory: missing")
    }))

  it.effect("have the token in a file too", () =>
    Effect.gen(function*() {
      const path = join(yield* directory, "token")
      writeFileSync(path, "secret\n", { mode: 0o600 })
      const { token } = yield* readFrom({ TITAN_ID: "n1", TITAN_PEERS, TITAN_TOKEN_FILE: path })
      assert.strictEqual(Redacted.isRedacted(token) ? Redacted.value(token) : "", "secret")
    }))

  it.effect("are refused without their text if it may be a key", () =>
    Effect.gen(function*() {
      const error = yield* Effect.flip(readFrom({ TITAN_TLS_KEY: "very-secret\r" }))
      assert.strictEqual(error._tag, "ConfigError")
      assert.match(error.message, /^Invalid value for TITAN_TLS_KEY\. Expected: text without a carriage return/)
    }))

  const problems: ReadonlyArray<readonly [env: Record<string, string>, message: string]> = [
    [{ TITAN_PEERS }, "TITAN_ID: missing; give each server an id"],
    [{ TITAN_ID: "", TITAN_PEERS }, "TITAN_ID: missing; give each server an id"],
    [{ TITAN_ID: "n1", TITAN_PEERS, TITAN_CLUSTER: "orders\r" }, "save the environment file with Unix line endings"],
    [{ TITAN_ID: "n1", TITAN_PEERS: "http://127.0.0.1:7101" }, "TITAN_PEERS http://127.0.0.1:7101: "],
    [{ TITAN_ID: "n1", TITAN_PEERS: "n1=http://a:1,n1=http://b:1" }, "TITAN_PEERS: n1 is named twice"],
    [
      { TITAN_ID: "n1", TITAN_PEERS, TITAN_TLS_CERT: "crt" },
      "TITAN_TLS_KEY and TITAN_TLS_CA: missing; a server with TLS needs TITAN_TLS_CERT"
    ],
    [
      { TITAN_ID: "n1", TITAN_PEERS, TITAN_ELECTION_TIMEOUT_MS: "300" },
      "TITAN_ELECTION_TIMEOUT_MS 300: expected MIN-MAX"
    ],
    [
      { TITAN_HEARTBEAT_MS: "fast" },
      "Invalid value for TITAN_HEARTBEAT_MS: \"fast\". Expected: a whole number of milliseconds"
    ],
    [{ TITAN_TOKEN_FILE: "token\r" }, "Invalid value for TITAN_TOKEN_FILE. Expected: text without"],
    [{ TITAN_LEASE_READS: "maybe" }, "Invalid value for TITAN_LEASE_READS: \"maybe\". Expected: true or false"],
    [{ TITAN_PEER_PROTOCOL: "udp" }, "Invalid value for TITAN_PEER_PROTOCOL: \"udp\". Expected: one of frames, rpc"]
  ]
  for (const [env, message] of problems) {
    it.effect(`are refused with their name: ${message}`, () =>
      Effect.gen(function*() {
        assert.include((yield* Effect.flip(checked(env))).message, message)
      }))
  }
})
