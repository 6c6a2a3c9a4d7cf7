/** Faults of the steps of jobs. */
import type { Canary } from "./canaries.ts"

const simulated = { rule: "programs", caughtBy: "simulation", clients: "programs/steps" } as const

const journal = "src/layers/queue/client/steps/StepJournal.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "JS1",
    bug: "a step is stored without its fence",
    file: "src/layers/queue/model/StepRules.ts",
    find: " || store.get(keys.runningAt(worker, id))?.createRevision !== revision",
    replace: "",
    rule: "programs",
    caughtBy: "tests",
    tests: ["test/promise/JobSteps.test.ts"],
    property: /stores nothing after its worker has lost the job/
  },
  {
    id: "JS2",
    bug: "a job waits although its message has just come",
    file: "src/layers/queue/model/StepRules.ts",
    find: "store.get(unreadKey(keys, id))",
    replace: "undefined as Stored | undefined",
    ...simulated,
    property: /^Liveness/
  },
  {
    id: "JS3",
    bug: "a transaction commits without its record",
    file: journal,
    find: "Txn.put(key, encodeStep(nowMs, text)), ",
    replace: "",
    ...simulated,
    property: /^a step has one result|^a transaction takes effect once/
  },
  {
    id: "JS4",
    bug: "stored steps are not read",
    file: "src/layers/queue/client/steps/StepLookup.ts",
    find: "steps.count === 0",
    replace: "steps.count >= 0",
    ...simulated,
    property: /^a finished step never runs again/
  },
  {
    id: "JS5",
    bug: "finished steps return in any order, so a race gets another winner",
    file: "src/layers/queue/client/steps/Sequencer.ts",
    find: "const next = replay.next()",
    replace: "const next = { _tag: \"Live\" } as ReturnType<Replay[\"next\"]>",
    ...simulated,
    property: /^a step has one result/
  }
]
