/**
 * Faults of the rules and workers of job queues that simulated programs or tests find.
 */
import type { Canary } from "./canaries.ts"

const simulated = { rule: "programs", caughtBy: "simulation", clients: "programs/queues" } as const

const inBacklogs = { ...simulated, clients: "programs/backlogs" } as const

const wakes = { rule: "programs", caughtBy: "tests", tests: ["test/promise/QueueWakes.test.ts"] } as const

const debounces = { ...wakes, tests: ["test/promise/QueueDebounce.test.ts"] } as const

const flows = "src/features/queue/model/rules/FlowRules.ts"

const reserves = "src/layers/kv/machine/Reserves.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "JQ1",
    bug: "a group gets turns although its jobs run",
    file: "src/features/queue/model/rules/GroupRules.ts",
    find: " - store.count(turns)",
    replace: "",
    ...simulated,
    property: /^a group keeps its limit/
  },
  {
    id: "JQ2",
    bug: "a paused queue gives out jobs",
    file: "src/features/queue/model/rules/DispatchRules.ts",
    find: "store.get(keys.paused) === undefined",
    replace: "true",
    ...simulated,
    property: /^a paused queue gives no job/
  },
  {
    id: "JQ3",
    bug: "a delayed job is due a second early",
    file: "src/features/queue/model/rules/MaintenanceRules.ts",
    find: "key) <= timeMs",
    replace: "key) <= timeMs + 1000",
    ...simulated,
    property: /^a delayed job does not begin early/
  },
  {
    id: "JQ4",
    bug: "the job of a dead worker is dropped",
    file: "src/features/queue/model/rules/AttemptRules.ts",
    find: "offerAgain(context, id, next, running.createRevision)",
    replace: "store.delete(keys.job(id))",
    ...simulated,
    clients: "programs/queues/Kill",
    property: /^no job is lost|^a job is completed only when it is done/
  },
  {
    id: "JQ5",
    bug: "the servers wake no idle worker",
    file: "src/features/queue/server/WorkerConnections.ts",
    find: "this.#send(subscriber, [], true)",
    replace: "",
    ...simulated,
    property: /^no job waits beside an idle worker/
  },
  {
    id: "JQ6",
    bug: "the record of a child expires before its parent has the result",
    file: "src/features/queue/server/JobExecution.ts",
    find: "{ ...given, follow: followEnd }",
    replace: "given",
    ...inBacklogs,
    property: /^a parent gets the results of its children/
  },
  {
    id: "JQ7",
    bug: "a parent goes to the end of its queue",
    file: flows,
    find: "splitKey(keys.blocked, blocked.key).part",
    replace: "undefined",
    ...inBacklogs,
    property: /^a parent begins soon after its children are done/
  },
  {
    id: "JQ8",
    bug: "a parent waits for a later command of the leader",
    file: flows,
    find: "if (hasFeature(store, \"followAtOnce\")) this.#afterChild(waiter, job)",
    replace: "",
    ...inBacklogs,
    property: /^the end of its last child releases a parent/
  },
  {
    id: "JQ9",
    bug: "a quota ignores the results of children",
    file: "src/features/queue/server/QueueGrowth.ts",
    find: ", ...record, ...copyForParent(state, member, bytes)]",
    replace: ", ...record]",
    ...inBacklogs,
    property: /^a quota holds/
  },
  {
    id: "JQ10",
    bug: "a full quota or store refuses the ends of jobs",
    file: reserves,
    find: "  if (flow.isOldest &&",
    replace: "  if (flow.missing > 0) return 0\n  if (flow.isOldest &&",
    ...inBacklogs,
    property: /^Liveness/
  },
  {
    id: "JQ11",
    bug: "a full quota or store drops all reports",
    file: reserves,
    find: "reports.test(key) ? 1 / 8",
    replace: "reports.test(key) ? 0",
    ...inBacklogs,
    property: /^a job reports in a full queue/
  },
  {
    id: "JQ12",
    bug: "a report without room fails its job",
    file: "src/features/queue/client/working/JobReports.ts",
    find: "Effect.catchIf(tracked, isFull,",
    replace: "Effect.catchIf(tracked, () => false,",
    ...inBacklogs,
    property: /^a job reports in a full queue/
  },
  {
    id: "JQ13",
    bug: "a full store gives a new worker no lease",
    file: "src/layers/kv/machine/Usage.ts",
    find: "|| this.#fitsReserves(command)) return false",
    replace: `) return false
      if (estimate(this.#store.state, command, this.#extension).isLease) return true
      if (this.#fitsReserves(command)) return false`,
    ...inBacklogs,
    property: /^Liveness/
  },
  {
    id: "JQ14",
    bug: "a woken job goes to the end of the queue",
    file: "src/features/queue/model/rules/WakeRules.ts",
    find: "Math.max(0, added - 2)",
    replace: "store.revision",
    ...wakes,
    property: /before newer ones/
  },
  {
    id: "JQ15",
    bug: "a woken job takes no turn from a newer one",
    file: "src/features/queue/model/rules/GroupRules.ts",
    find: "? place < holder.place",
    replace: "? false",
    ...wakes,
    property: /before newer ones, in group g/
  },
  {
    id: "JQ16",
    bug: "a woken job waits for the rate of its group",
    file: "src/features/queue/model/rules/GroupRules.ts",
    find: "woken + Math.max",
    replace: "Math.max",
    ...wakes,
    property: /rate of its group/
  },
  {
    id: "JQ17",
    bug: "cancel leaves running grandchildren alone",
    file: "src/features/queue/model/rules/FlowRules.ts",
    find: " || this.#isBelowCancelled(parent, levels - 1)",
    replace: "",
    ...wakes,
    property: /stop at cancel/
  },
  {
    id: "JQ18",
    bug: "two jobs of a debounce key run at once",
    file: "src/features/queue/model/rules/DebounceOrder.ts",
    find: "isRunning(context, series) ? keys.held",
    replace: "false ? keys.held",
    ...debounces,
    property: /while another of its key runs/
  },
  {
    id: "JQ19",
    bug: "a retried debounced job runs after a newer one",
    file: "src/features/queue/model/rules/DebounceOrder.ts",
    find: "series + last < id",
    replace: "false",
    ...debounces,
    property: /does not run after a newer one/
  },
  {
    id: "JQ20",
    bug: "the caller of a replaced job gets no result",
    file: "src/features/queue/model/rules/DebounceOrder.ts",
    find: "return hasCallers ?",
    replace: "return false ?",
    ...debounces,
    property: /answers its caller/
  },
  {
    id: "JQ21",
    bug: "each call restarts maxDelay",
    file: "src/features/queue/model/rules/DebounceRules.ts",
    find: "Math.min(earlierMs, ownMs)",
    replace: "ownMs",
    ...debounces,
    property: /bounds the postponement/
  }
]
