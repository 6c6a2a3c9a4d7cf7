/**
 * Faults of locks, jobs, queues and watches that simulated programs find.
 */
import type { Canary } from "./canaries.ts"

const simulated = (feature: string) => ({ caughtBy: "simulation", clients: `programs/${feature}` } as const)

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "PR1",
    rule: "programs",
    bug: "a wall clock that is set forward ends leases",
    file: "src/layers/kv/client/LeaseRenewals.ts",
    find: "bootMs: bootMs(clock),",
    replace: "bootMs: clock.currentTimeMillisUnsafe() + 0 * bootMs(clock),",
    ...simulated("locks/WallClock"),
    property: /^nothing is lost without a reason|^never more holders than permits/
  },
  {
    id: "PR2",
    rule: "programs",
    bug: "a waiter takes the lock when it learns that the queue has changed",
    file: "src/features/coordination/Acquisition.ts",
    find: "if (view.before === undefined",
    replace: "if (view.before === undefined || view !== first",
    ...simulated("locks"),
    property: /^never more holders than permits/
  },
  {
    id: "PR4",
    rule: "programs",
    bug: "a watch goes on in another cluster, although changes are missing",
    file: "src/layers/kv/watches/Watcher.ts",
    find: "if (from === undefined ||",
    replace: "if (from !== 0 ||",
    ...simulated("watches/Restore"),
    property: /^a watch delivers every change once/
  },
  {
    id: "PR5",
    rule: "programs",
    bug: "a barrier opens with an old count, although one of its programs has given up",
    file: "src/features/coordination/BarrierGate.ts",
    find: ".then(Txn.delete(key), Txn.delete({ prefix: this.#openings }))",
    replace: ".then(Txn.delete(key))",
    caughtBy: "tests",
    tests: ["test/features/coordination/Barrier.test.ts"],
    property: /lets all of one opening pass, or none/
  },
  {
    id: "PR6",
    rule: "programs",
    bug: "a copy starts a run although the job has changed since it looked",
    file: "src/features/cron/CronTransactions.ts",
    find: "Txn.if(Txn.revision(this.#key).is(this.#view.jobRevision))",
    replace: "Txn.if()",
    ...simulated("jobs"),
    property: /^a scheduled time starts once/
  },
  {
    id: "PR7",
    rule: "programs",
    bug: "a worker does not read the jobs that it has got while it was not connected",
    file: "src/features/queue/client/WorkerLease.ts",
    find: "Effect.map(this.readJobs, ",
    replace: "Effect.map(Effect.void, ",
    caughtBy: "tests",
    tests: ["test/features/queue/client/WorkerLease.test.ts"],
    property: /^a worker runs the jobs that were on their way/
  },
  {
    id: "PR8",
    rule: "programs",
    bug: "the jobs of a worker that lives are given to another one",
    file: "src/features/queue/model/rules/MaintenanceRules.ts",
    find: "store.get(keys.worker(worker)) !== undefined || ",
    replace: "",
    ...simulated("queues"),
    property: /^a job has one worker at a time|^a job is completed once/
  },
  {
    id: "PR9",
    rule: "programs",
    bug: "a late end of an attempt ends a later one",
    file: "src/features/queue/model/rules/AttemptRules.ts",
    find: "running?.createRevision !== revision",
    replace: "running === undefined",
    caughtBy: "tests",
    tests: ["test/features/queue/server/JobExecution.test.ts"],
    property: /can't end a later attempt/
  },
  {
    id: "PR10",
    rule: "programs",
    bug: "a command of a queue keeps its changes after an exception",
    file: "src/features/queue/server/JobExecution.ts",
    find: "finish(state.undoTo(position, revision))",
    replace: "",
    caughtBy: "tests",
    tests: ["test/features/queue/server/JobExecution.test.ts"],
    property: /changes nothing if it ends with an exception/
  },
  {
    id: "PR11",
    rule: "programs",
    bug: "servers execute commands of queues below feature level 3",
    file: "src/layers/kv/machine/Machine.ts",
    find: "extension.levelOf(command)",
    replace: "0",
    caughtBy: "tests",
    tests: ["test/features/queue/server/JobExecution.test.ts"],
    property: /is unreadable at level/
  },
  {
    id: "PR12",
    rule: "programs",
    bug: "the time of an earlier job removes the record of a later one with its id",
    file: "src/features/queue/model/rules/MaintenanceRules.ts",
    find: "ended?.createRevision === due.createRevision",
    replace: "ended !== undefined",
    caughtBy: "tests",
    tests: ["test/features/queue/server/JobExecution.test.ts"],
    property: /keeps the record of a job/
  },
  {
    id: "PR13",
    rule: "programs",
    bug: "a worker starts jobs that arrive after its lease has ended",
    file: "src/features/queue/client/WorkerLease.ts",
    find: "if (!this.#isAlive) return Effect.succeed(false)",
    replace: "",
    caughtBy: "tests",
    tests: ["test/features/queue/client/WorkerLease.test.ts"],
    property: /doesn't start a job that others have done/
  }
]
