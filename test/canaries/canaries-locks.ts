/**
 * Locks, semaphores and barriers: bugs that give a lock to two programs, or to none.
 */
import type { Canary } from "./canaries.ts"

const hold = "src/features/coordination/HeldLock.ts"
const place = "src/features/coordination/WaitQueue.ts"
const seats = "src/features/coordination/Permits.ts"
const gate = "src/features/coordination/BarrierGate.ts"
const attempt = "src/features/coordination/Acquisition.ts"

/** The bugs are found by programs that share a cluster in simulated time. */
const found = { caughtBy: "tests", tests: ["test/features/coordination/Lock.test.ts"] } as const
const attempts = { caughtBy: "tests", tests: ["test/features/coordination/Acquisition.test.ts"] } as const
const lost = { caughtBy: "tests", tests: ["test/features/coordination/LockLoss.test.ts"] } as const

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "LK1",
    rule: "locks",
    bug: "writes through a lock do not compare its token",
    file: "src/features/coordination/FencedStore.ts",
    find: "Txn.if(isHeld)",
    replace: "Txn.if()",
    ...found,
    property: /refused once the lock is lost/
  },
  {
    id: "LK2",
    rule: "locks",
    bug: "a holder is interrupted only at its deadline, so that its work ends later",
    file: hold,
    find: "untilLeft(store, lease.remainingMs, graceMs)",
    replace: "untilLeft(store, lease.remainingMs, 0 * graceMs)",
    ...lost,
    property: /ha(?:ve|s) stopped .*before the next one begins/
  },
  {
    id: "LK3",
    rule: "locks",
    bug: "a lock is released although the interrupted work goes on",
    file: hold,
    find: "Effect.onInterrupt(() => Fiber.interrupt(working))",
    replace: "Effect.onInterrupt(() => Effect.void)",
    ...lost,
    property: /is not released before interrupted work has ended/
  },
  {
    id: "LK4",
    rule: "locks",
    bug: "the late request of an abandoned attempt leaves a key that nobody deletes",
    file: place,
    find: "const removed = this.#unanswered > 0",
    replace: "const removed = this.#unanswered < 0",
    ...lost,
    property: /if its request arrives late/
  },
  {
    id: "LK5",
    rule: "locks",
    bug: "two attempts that share a lease have the same key",
    file: "src/features/coordination/SharedLeases.ts",
    find: "${++this.#numbers}",
    replace: "${this.#numbers}",
    ...found,
    property: /has one holder at a time/
  },
  {
    id: "LK6",
    rule: "locks",
    bug: "a waiter takes the lock when the one before it gives up",
    file: "src/features/coordination/Acquisition.ts",
    find: "view = yield* patience.untilAnswered(place.look(view.token))",
    replace: "view = { ...view, before: undefined }",
    ...lost,
    property: /leaves the queue when its time limit has passed/
  },
  {
    id: "LK7",
    rule: "locks",
    bug: "a writer does not wait for readers",
    file: "src/features/coordination/LockOptions.ts",
    find: "kind === \"read\" ? `${all}write/` : all",
    replace: "kind === \"read\" ? all : `${all}write/`",
    ...found,
    property: /is shared by readers/
  },
  {
    id: "LK10",
    rule: "locks",
    bug: "the work goes on after the lock is lost",
    file: hold,
    find: "if (!(loss instanceof LockLost)) {",
    replace: "if (!(loss instanceof LockLost) || held.token > 0) {",
    caughtBy: "simulation",
    clients: "coordination",
    property: /^a lock has one holder at a time/
  },
  {
    id: "LK8",
    rule: "locks",
    bug: "a semaphore counts holders instead of their permits",
    file: seats,
    find: "held += takenBy(item.key)",
    replace: "held += Math.min(1, takenBy(item.key))",
    caughtBy: "tests",
    tests: ["test/features/coordination/Semaphore.test.ts"],
    property: /gives out all its permits and no more/
  },
  {
    id: "LK9",
    rule: "locks",
    bug: "a barrier opens before the last program has arrived",
    file: gate,
    find: "this.#parties = parties",
    replace: "this.#parties = parties - 1",
    caughtBy: "tests",
    tests: ["test/features/coordination/Barrier.test.ts"],
    property: /opens when all parties have arrived, again and again/
  },
  {
    id: "LK11",
    rule: "locks",
    bug: "two copies of a program start the same scheduled run",
    file: "src/features/cron/CronTransactions.ts",
    find: "Txn.if(Txn.revision(this.#key).is(this.#view.jobRevision))",
    replace: "Txn.if()",
    caughtBy: "tests",
    tests: ["test/features/cron/CronJobFaults.test.ts"],
    property: /starts each run once/
  },
  {
    id: "LK12",
    rule: "locks",
    bug: "a barrier opens with an old count, although one of its programs has given up since",
    file: gate,
    find: ".then(Txn.delete(key), Txn.delete({ prefix: this.#openings }))",
    replace: ".then(Txn.delete(key))",
    caughtBy: "tests",
    tests: ["test/features/coordination/Barrier.test.ts"],
    property: /lets all of one opening pass, or none/
  },
  {
    id: "LK18",
    rule: "locks",
    bug: "a program counts twice at a barrier if it arrives again before its former lease has ended",
    file: gate,
    find: "operations: [...deletions, ",
    replace: "operations: [...deletions.slice(1), ",
    caughtBy: "tests",
    tests: ["test/features/coordination/Barrier.test.ts"],
    property: /counts a program once that arrives again/
  },
  {
    id: "LK13",
    rule: "locks",
    bug: "programs that don't wait take the same permits",
    file: seats,
    find: "place.join([isUnchanged])",
    replace: "place.join(isUnchanged === undefined ? [isUnchanged] : [])",
    caughtBy: "tests",
    tests: ["test/features/coordination/Semaphore.test.ts"],
    property: /gives free permits to all programs that don't wait, and no more/
  },
  {
    id: "LK14",
    rule: "locks",
    bug: "a program that does not wait gives up if its lease has ended",
    file: attempt,
    find: "return !patience.isOver || ++lateAttempts < lateAttemptsMax",
    replace: "return !patience.isOver || lateAttempts++ > lateAttemptsMax",
    ...attempts,
    property: /gets another lock that is free/
  },
  {
    id: "LK15",
    rule: "locks",
    bug: "a program gives up if it starts before the cluster",
    file: attempt,
    find: "&& isPassing(error)\n",
    replace: "&& !isPassing(error)\n",
    ...attempts,
    property: /gets its lock and its leadership when the cluster answers/
  },
  {
    id: "LK16",
    rule: "locks",
    bug: "a wait without an answer lasts longer than its limit",
    file: "src/features/coordination/WaitLimit.ts",
    find: "retrying(this.inTime(request),",
    replace: "retrying(request,",
    ...lost,
    property: /does not prolong a wait that has a limit/
  },
  {
    id: "LK17",
    rule: "locks",
    bug: "a step of the wall clock ends all locks",
    file: "src/layers/kv/client/LeaseRenewals.ts",
    find: "bootMs: bootMs(clock)",
    replace: "bootMs: bootMs(clock) && clock.currentTimeMillisUnsafe()",
    ...lost,
    property: /go on when somebody sets the wall clock/
  }
]
