/**
 * Faults of the rules and workers of job queues that simulated programs find.
 */
import type { Canary } from "./canaries.ts"

const simulated = { rule: "programs", caughtBy: "simulation", clients: "programs/queues" } as const

const rules = "src/layers/kv/jobs/JobRules.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "JQ1",
    bug: "a group gets turns although its jobs run",
    file: rules,
    find: " - store.count(turns)",
    replace: "",
    ...simulated,
    property: /^a group keeps its limit/
  },
  {
    id: "JQ2",
    bug: "a paused queue gives out jobs",
    file: rules,
    find: "store.get(keys.paused) === undefined",
    replace: "true",
    ...simulated,
    property: /^a paused queue gives no job/
  },
  {
    id: "JQ3",
    bug: "a delayed job is due a second early",
    file: rules,
    find: "key) <= this.#timeMs",
    replace: "key) <= this.#timeMs + 1000",
    ...simulated,
    property: /^a delayed job does not begin early/
  },
  {
    id: "JQ4",
    bug: "the job of a dead worker is dropped",
    file: rules,
    find: "this.moves.offer(id, ticket, createRevision)",
    replace: "this.#store.delete(this.#keys.job(id))",
    ...simulated,
    property: /^no job is lost|^a job is completed only when it is done/
  },
  {
    id: "JQ5",
    bug: "the servers wake no idle worker",
    file: "src/layers/kv/jobs/WorkerConnections.ts",
    find: "this.#send(subscriber, [], true)",
    replace: "",
    ...simulated,
    property: /^no job waits beside an idle worker/
  }
]
