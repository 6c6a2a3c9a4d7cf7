/** Tests the checks of the options of a server in a program. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { describe as describeOptions, type Options, read } from "../../src/server/Options.ts"
import * as Server from "../../src/server/Server.ts"
import { keys, type Setting, settings } from "../../src/server/settings/ServerSettings.ts"
import { check, checkNumbers } from "../../src/server/start/Startup.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"

const valid: Options = { id: "n1", peers: { n1: "http://127.0.0.1:7101" }, directory: "data/n1" }
/** A variable that is not set, in a program that expects it. */
const unset = process.env["UNSET"] as string
const two = { n1: "http://127.0.0.1:7101", n2: "http://127.0.0.1:7102" }

const Total = StateMachine.reducer({ command: Schema.Int, state: Schema.Int, initial: 0, apply: (a, b) => a + b })

const problems: ReadonlyArray<readonly [name: string, options: Server.StoreOptions, message: string]> = [
  ["an invalid id", { ...valid, id: "n 1" }, "id \"n 1\": an id has"],
  ["an empty id", { ...valid, id: "" }, "id \"\": an id has"],
  [
    "an invalid id among the peers",
    { ...valid, peers: { ...two, "a=b": "http://127.0.0.1:7103" } },
    "peers \"a=b\": an id has"
  ],
  ["a list of peers", { ...valid, peers: [two.n1] as never }, "peers must be an object with the id and URL"],
  ["no peers", { id: "n1", directory: "data" }, "peers: missing; give the id and URL of every server"],
  [
    "peers without the server itself",
    { ...valid, id: "n3", peers: two },
    "peers: n3 itself is missing; given are n1, n2"
  ],
  ["two equal URLs", { ...valid, peers: { ...two, n3: two.n1 } }, "peers: n1 and n3 have the same URL"],
  ["no URL", { ...valid, peers: { n1: "127.0.0.1:7101" } }, "peers n1=127.0.0.1:7101: "],
  ["an empty directory", { ...valid, directory: "" }, "directory: missing"],
  ["a learner that does not join", { ...valid, learner: true }, "learner needs join"],
  [
    "https without TLS",
    { ...valid, peers: { n1: "https://127.0.0.1:7101" } },
    "an https:// URL needs tls.certificate, tls.key and tls.ca"
  ],
  ["a limit of zero", { ...valid, connectionsMax: 0 }, "connectionsMax 0: expected a whole number above 0"],
  ["a value limit that is too high", { ...valid, valueBytesMax: 1e9 }, "valueBytesMax 1000000000: expected 1 to"],
  ["an unknown option", Object.assign({ "Value-Bytes-Max": 1 }, valid), "did you mean valueBytesMax?"],
  [
    "an unknown option of tls",
    { ...valid, tls: Object.assign({ cert: "a" }, { certificate: "a", key: "b", ca: "c" }) },
    "tls has no option \"cert\""
  ],
  [
    "certificates from unset variables",
    { ...valid, tls: { certificate: unset, key: unset, ca: "ca.pem" } },
    "tls: certificate, key missing"
  ],
  [
    "only certificates from unset variables",
    { ...valid, tls: { certificate: unset, key: unset, ca: unset } },
    "tls: certificate, key, ca missing"
  ],
  [
    "an invalid name of a machine",
    { ...valid, machines: { "a b": Total } },
    "machines: \"a b\" is no name; it needs 1"
  ],
  [
    "a value that is no machine",
    { ...valid, machines: { orders: { apply: () => 1 } as never } },
    "machines.orders: initial must be an object"
  ],
  [
    "machines without the store",
    { ...valid, machines: { orders: Total }, stateMachine: Total.layer as never },
    "machines: not possible with stateMachine, which replaces the key-value store"
  ],
  ["two names of one setting", { ...valid, dataDir: "other" }, "directory and dataDir set the same thing"],
  [
    "a flag beside its setting of Raft",
    { ...valid, electionTimeoutMs: "1000-2000", settings: { electionTimeoutMsMax: 900 } },
    "electionTimeoutMs and settings.electionTimeoutMsMax set the same thing"
  ],
  ["a token beside its file", { ...valid, token: "a", tokenFile: "b" }, "token and tokenFile set the same thing"],
  ["text as a number", { ...valid, heartbeatMs: "100" as never }, "heartbeatMs: expected a whole number of milli"],
  ["a misspelt option", Object.assign({ backupDirectory: "b" }, valid), "did you mean backupDir?"],
  ["an option without its unit", Object.assign({ electionTimeout: "1s" }, valid), "did you mean electionTimeoutMs?"],
  ["a port as an address", { ...valid, listen: 7101 as never }, "listen: expected text, such as \"127.0.0.1:7101\""],
  ["a duration as a count", { ...valid, backupKeep: "7d" as never }, "expected a whole number of backups"],
  ["seconds as milliseconds", { ...valid, backupDir: "b", backupEvery: 60 }, "backupEvery 60ms: expected a duration"],
  ["text as a switch", { ...valid, leaseReads: "no" as never }, "leaseReads: expected true or false"],
  ["an unknown word", { ...valid, peerProtocol: "udp" as never }, "peerProtocol: expected one of frames, rpc"],
  [
    "flags that contradict each other",
    { ...valid, heartbeatMs: 600, electionTimeoutMs: "1000-2000" },
    "heartbeatMs (600) must be at most half of the MIN of electionTimeoutMs (1000)"
  ],
  ["tokens without one for the program", { ...valid, peers: two, tokens: "tokens" }, "token: missing"]
]

describe("the options of a server", () => {
  for (const [name, options, message] of problems) {
    it.effect(`are refused with the name of the option: ${name}`, () =>
      Effect.gen(function*() {
        const refused = yield* Effect.scoped(Effect.flip(Layer.build(Server.layer(options))))
        assert.strictEqual(refused._tag, "SettingsError")
        assert.include(refused.message, message)
        assert.notMatch(refused.message, /--(?!role|name app)/)
      }))
  }

  it.effect("include every flag of titan serve in camel case", () =>
    Effect.forEach(keys, (key) =>
      Effect.gen(function*() {
        const { flag, plural = flag, type } = settings[key] as Setting
        const samples: Record<string, unknown> = { number: 7, size: 7, switch: true, list: ["n1=a"] }
        const value = typeof type === "string" ? samples[type] ?? "text" : type.at(-1)
        for (const words of [flag, plural]) {
          const option = words.replaceAll(/-./g, (two) => two.slice(1).toUpperCase())
          const { description, name } = yield* describeOptions({ [option]: value })
          assert.deepStrictEqual([description.values, name(key)], [{ [key]: value }, option])
        }
      })))

  it.effect("may have null as settings, a host from an unset variable, and a number as the name of the cluster", () =>
    Effect.gen(function*() {
      const loose = { settings: null, allowedHosts: [unset, "a"], cluster: 5 } as object
      const { description: { values } } = yield* read({ ...valid, ...loose })
      assert.deepStrictEqual([values.allowedHosts, String(values.cluster)], [["a"], "5"])
    }))

  it.effect("raise the default election timeout only for a heartbeatMs that is too slow for it", () =>
    Effect.gen(function*() {
      const raftOf = (heartbeatMs: number) =>
        Effect.flatMap(read({ ...valid, heartbeatMs }), ({ description }) => checkNumbers(description))
      assert.deepStrictEqual(yield* raftOf(75), { heartbeatIntervalMs: 75 })
      assert.deepStrictEqual(yield* raftOf(100), {
        heartbeatIntervalMs: 100,
        electionTimeoutMsMin: 300,
        electionTimeoutMsMax: 600
      })
    }))

  it.effect("give the same cluster id as titan serve, whatever the order of the peers", () =>
    Effect.gen(function*() {
      const checked = (options: Options) => Effect.flatMap(read(options), ({ description }) => check(description))
      const { cluster } = yield* checked({ ...valid, peers: two })
      const other = yield* checked({ ...valid, id: "n2", peers: { n2: two.n2, n1: two.n1 } })
      assert.deepStrictEqual(cluster.begins, other.cluster.begins)
    }))
})
