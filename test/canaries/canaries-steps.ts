/** Faults of the steps of jobs. */
import type { Canary } from "./canaries.ts"

const simulated = { rule: "programs", caughtBy: "simulation", clients: "programs/steps" } as const

const journal = "src/features/queue/client/steps/records/StepJournal.ts"

const testedIn = (file: string) => ({ rule: "programs", caughtBy: "tests", tests: [file] } as const)

const inErrors = testedIn("test/promise/JobStepsErrors.test.ts")
const inWaits = testedIn("test/promise/JobStepsWaits.test.ts")
const inChanges = testedIn("test/promise/JobStepsChanges.test.ts")
const inEffect = testedIn("test/features/queue/client/steps/StepApiHistory.test.ts")

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "JS1",
    bug: "a step is stored without its fence",
    file: "src/features/queue/model/rules/StepRules.ts",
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
    file: "src/features/queue/model/rules/StepRules.ts",
    find: "store.get(unreadKey(keys, id))",
    replace: "undefined as Stored | undefined",
    ...simulated,
    property: /^Liveness/
  },
  {
    id: "JS3",
    bug: "a transaction commits without its record",
    file: journal,
    find: "Txn.put(key, encodeOrdered(nowMs, text)), ",
    replace: "",
    ...inEffect,
    property: /and none in a replay/
  },
  {
    id: "JS4",
    bug: "stored steps are not read",
    file: "src/features/queue/client/steps/records/StepLookup.ts",
    find: "steps.count === 0",
    replace: "steps.count >= 0",
    ...simulated,
    property: /^a finished step never runs again/
  },
  {
    id: "JS5",
    bug: "finished steps return in any order, so a race gets another winner",
    file: "src/features/queue/client/steps/order/Sequencer.ts",
    find: "const next = this.#course.next(replay)",
    replace: "const next = { _tag: \"Live\" } as ReturnType<Replay[\"next\"]>",
    ...simulated,
    property: /^a step has one result/
  },
  {
    id: "JS6",
    bug: "a caught error is not stored",
    file: "src/features/queue/client/steps/calls/StepAttempts.ts",
    find: "isKept ? failures.store(call, exit.cause) : exit",
    replace: "exit",
    ...inErrors,
    property: /is the same after a wait/
  },
  {
    id: "JS7",
    bug: "a retry runs a compensated step again",
    file: "src/features/queue/client/steps/legacy/ReopenedFailures.ts",
    find: "hasNewAttempts && isUnused",
    replace: "hasNewAttempts",
    ...inErrors,
    property: /never runs again once the work has compensated/
  },
  {
    id: "JS8",
    bug: "RetryLater uses an attempt of a step",
    file: "src/features/queue/client/steps/calls/StepAttempts.ts",
    find: "find(exit.cause, RetryLater)?.when",
    replace: "undefined as RetryLater[\"when\"] | undefined",
    ...inErrors,
    property: /pauses for `RetryLater`/
  },
  {
    id: "JS9",
    bug: "a replay does not wait for a timer that has won against a step",
    file: "src/features/queue/client/steps/legacy/Patience.ts",
    find: "this.#ms + Math.max(0, slowMs)",
    replace: "this.#ms",
    ...inWaits,
    property: /lets a timer of the work win/
  },
  {
    id: "JS10",
    bug: "the clean-ups of a completed job run beside its steps",
    file: "src/features/queue/client/steps/CleanUps.ts",
    find: "!isCompleted || isDrained.isOpen()",
    replace: "true",
    ...inWaits,
    property: /wait for a running step if the job completes/
  },
  {
    id: "JS11",
    bug: "clean-ups run in the order of their calls",
    file: "src/features/queue/client/steps/CleanUps.ts",
    find: ".splice(0).toReversed()",
    replace: ".splice(0)",
    ...inEffect,
    property: /each run ends with its clean-ups/
  },
  {
    id: "JS12",
    bug: "an interrupted wait takes its message with it",
    file: "src/features/queue/client/steps/calls/WaitCalls.ts",
    find: "isInterrupted ? undefined : this.#place",
    replace: "this.#place",
    ...inEffect,
    property: /leaves the message of an interrupted wait/
  },
  {
    id: "JS13",
    bug: "a transaction ignores its attempts",
    file: "src/features/queue/client/steps/calls/StepCalls.ts",
    find: "retries, commitOnce",
    replace: "{}, commitOnce",
    ...inEffect,
    property: /attempts of its own/
  },
  {
    id: "JS14",
    bug: "a stored error has its password",
    file: "src/features/queue/client/steps/records/StoredErrors.ts",
    find: "secretPattern.test(name) && value !== undefined",
    replace: "false",
    ...testedIn("test/features/queue/client/steps/records/StoredErrors.test.ts"),
    property: /but no secrets/
  },
  {
    id: "JS15",
    bug: "a cached history keeps a reopened failure",
    file: "src/features/queue/client/steps/records/StepLookup.ts",
    find: " && merged.size + markers === fresh.count",
    replace: "",
    ...testedIn("test/features/queue/client/steps/records/StepLookup.test.ts"),
    property: /is dropped once one has gone/
  },
  {
    id: "JS16",
    bug: "a new call lets the loser of a race win in a workflow",
    file: "src/features/queue/client/steps/order/Course.ts",
    find: "isBehind || !isStep(next.entry.call)",
    replace: "false",
    ...inChanges,
    property: /stops a workflow before the loser wins/
  },
  {
    id: "JS17",
    bug: "a workflow completes before it has made its recorded calls",
    file: "src/features/queue/client/steps/EarlyEnd.ts",
    find: "!sequencer.hasBegun(call)",
    replace: "call === \"\"",
    ...inChanges,
    property: /returns early/
  },
  {
    id: "JS18",
    bug: "a step of a workflow runs before its beginning is stored",
    file: "src/features/queue/client/steps/order/HistoryWriter.ts",
    find: "isRequired(call) || ",
    replace: "",
    ...inChanges,
    property: /knows a step that has begun/
  },
  {
    id: "JS19",
    bug: "a job that has passed a patch takes its new steps",
    file: "src/features/queue/client/steps/order/HistoryWriter.ts",
    find: "= this.#isWorkflow ? !replay.isBehind(this.#timers) : replay.isAtEnd",
    replace: "= true",
    ...inChanges,
    property: /keeps one answer for each job/
  },
  {
    id: "JS20",
    bug: "an added step lets the loser of a race win in work",
    file: "src/features/queue/client/steps/legacy/GuessedCourse.ts",
    find: "= hasRival ?",
    replace: "= false ?",
    ...inChanges,
    property: /runs first in work/
  },
  {
    id: "JS21",
    bug: "a time limit runs the step in a workflow's finalizer",
    file: "src/features/queue/client/steps/calls/JobSteps.ts",
    find: " || this.isInterrupted",
    replace: "",
    ...inEffect,
    property: /gets no step from the finalizer/
  }
]
