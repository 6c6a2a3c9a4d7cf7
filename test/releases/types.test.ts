/**
 * Checks that programs which compiled with a release still compile: every export and field exists,
 * and types that programs construct or implement have gained only optional fields.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { directory } from "../cli/titan.ts"
import { current, releases, unpack } from "../processes/releases.ts"
import { compareTypes } from "./compareTypes.ts"

/**
 * Types whose values only Titan makes, by file and name. Programs read them and pass them on, so
 * they may gain members.
 */
const madeByTitan = new Set([
  // Clients, and the objects that they return.
  "promise.TitanClient",
  "promise.TitanServer",
  "promise.TitanInMemory",
  "Store.PromiseStore",
  "TypedValues.PromiseTypedStore",
  "Locks.PromiseLocks",
  "Cron.CronPromises",
  "StateMachine.Machine",
  "Machine.Machine",
  "StateMachines.MachineClient",
  "Queue.Queue",
  "QueueApi.JobQueue",
  "Service.Service",
  "Service.OpenTransaction",
  "Database.OpenTransaction",
  "Lease.Lease",
  "Txn.Condition",
  // Answers.
  "Service.Value",
  "Service.Listing",
  "KeyRange.Entry",
  "Watch.Put",
  "CronHistory.JobStatus",
  "Job.Job",
  "Queue.RunningJob",
  "WorkLoop.RunningJob",
  "MachineHistory.Change",
  "MachineHistory.Command",
  "MachineHistory.Compared",
  "MachineHistory.Switch",
  // A node, its state and its output.
  "NodeService.Service",
  "NodeState.NodeState",
  "Log.Log",
  "Command.Command",
  "Measures.Measures",
  "PeerInbox.PeerInbox",
  "EarlyWork.EarlyWork",
  "EarlyWork.NodeAccess",
  "ClusterAssembly.TestCluster"
])

/** Changes that are intended, although an unusual program may notice them. */
const intended: ReadonlyArray<RegExp> = [
  // Programs write these fields, and may now leave them out. `defaults` and `make` have all.
  /^Settings\.Settings\.(?:electionGraceMsMax|logBytesMax|logEntriesMax) can now be undefined$/,
  /^ClusterOptions\.Options\.stateMachine can now be undefined$/,
  // Programs write these sizes, and may now add a unit.
  /^\w+\.\w*(?:Options|Overrides|Limits|WithUnits)\.\w*[bB]ytes\w* can now be string$/,
  // Programs write these times, and may now give a `Duration` or add a unit.
  /^\w+\.\w*(?:Options|Overrides|WithUnits|Service|NodeChanges)\.[\w.]+ can now be (?:Duration\w*|"-?Infinity"|`\$\{number\} ?\w+`)$/,
  // The function needs less of a client.
  /^index\.RaftClient\.subscribe\(client\)\.\w+ is gone$/,
  // Iterators are iterables too, which the compiler can't confirm for generic items.
  /\(\) was AsyncIterable<(.*)>, and is AsyncIterableIterator<\1>$/,
  // These functions have no result.
  /^(?:index\.Persistence\.deleteJob|Cron\.CronPromises\.run)\(\) can now be void$/,
  // Only the core reads these parts of its values.
  /^(?:Role\.CatchUp\.|Txn\.Checked )/
]

const long = { tags: "long/package", timeout: 300_000 }

describe("the types of this version", () => {
  for (const release of releases) {
    it.live(`accept the programs of ${release.name}`, () =>
      Effect.gen(function*() {
        const released = yield* directory
        yield* Effect.promise(() => unpack(release, released))
        const changes = compareTypes(released, current.directory, madeByTitan)
        assert.deepStrictEqual(changes.filter((change) => !intended.some((one) => one.test(change))), [])
      }), long)
  }
})

const packageWith = Effect.fnUntraced(function*(source: string) {
  const path = yield* directory
  const manifest = { type: "module", exports: { "./m": { "titan-source": "./src/M.ts" } } }
  mkdirSync(join(path, "src"))
  symlinkSync(join(current.directory, "node_modules"), join(path, "node_modules"))
  writeFileSync(join(path, "package.json"), JSON.stringify(manifest))
  writeFileSync(join(path, "src/M.ts"), `import { Context, Effect } from "effect"\n${source}`)
  return path
})

describe("the comparison of types", () => {
  it.live("finds the changes that break programs, and no others", () =>
    Effect.gen(function*() {
      const old = yield* packageWith(`
        export interface Options { a: number; b?: string; kind: "x" | "y" }
        export interface Answer { a: number; b: number }
        export class Port extends Context.Service<Port, { send: (to: string) => void }>()("Port") {}
        export class Pool { #size = 0 }
        export declare const ask: (request: { _tag: "A" } | { _tag: "B" }) => Effect.Effect<{ _tag: "A"; n: 1 }>
        export declare const stop: () => void
        export const gone = 1`)
      const now = yield* packageWith(`
        export interface Options { a: number; c: number; d?: number; kind: "x" | "z" }
        export interface Answer { a: number; b?: number; c: number }
        export class Port extends Context.Service<Port, { send: (to: string) => void; close: () => void }>()("Port") {}
        export class Pool { #size = 0; grow() {} }
        export declare const ask: (request: { _tag: "A"; id: string }, more?: 1) => Effect.Effect<{ _tag: "A" } | { _tag: "C" }>
        export declare const stop: (how: string) => void`)
      assert.deepStrictEqual(compareTypes(old, now, new Set(["M.Answer"])), [
        "M.Answer.b can now be undefined",
        "M.Options.b is gone",
        "M.Options.c is now required",
        "M.Options.kind no longer takes \"y\"",
        "M.Port.Service.close is now required",
        "m.ask().n is gone",
        "m.ask(request) no longer takes { _tag: \"B\"; }",
        "m.ask(request).id is now required",
        "m.gone is gone",
        "m.stop(how) is now required"
      ])
    }), long)
})
