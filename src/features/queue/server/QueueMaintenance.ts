/**
 * Proposes `Keep` commands, which maintain a queue, while this server leads. They are needed when a
 * delay or a record expires, and after changes that bypass the queue's rules, such as the end of a
 * lease or a client's transaction. Each command is first tried on the local state, and proposed
 * only if it changes something. This module also fires schedules.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Iterable from "effect/Iterable"
import * as Latch from "effect/Latch"
import * as Result from "effect/Result"
import * as Semaphore from "effect/Semaphore"
import { allQueues, nameIn } from "../../../layers/kv/ReservedPrefixes.ts"
import * as ByteKeys from "../../../layers/kv/store/ByteKeys.ts"
import type { LocalStore } from "../../../layers/kv/store/LocalStore.ts"
import type { Leader } from "../../../services/StateMachine.ts"
import * as TestHooks from "../../../services/time/TestHooks.ts"
import { protocol } from "../model/JobCodecs.ts"
import { type JobCommand, toCommands, weightOf } from "../model/JobCommands.ts"
import { clockStepMs, jobsMax } from "../model/Limits.ts"
import { keysOf, type QueueKeys, rootOf, seriesIn, timeIn } from "../model/QueueKeys.ts"
import { textOf, workerOfReceiver } from "../model/QueueRecords.ts"
import type { Keys, Stored } from "../model/rules/JobMoves.ts"
import { Rules } from "../model/rules/JobRules.ts"
import * as RateLimits from "../model/rules/RateLimitRules.ts"
import { correction, dueSchedules } from "./DueSchedules.ts"
import { firstKeys, keysIn } from "./JobExecution.ts"
import type { WorkerConnections } from "./WorkerConnections.ts"

interface Maintainer {
  readonly store: LocalStore
  readonly workers: WorkerConnections
  readonly leader: Leader
  readonly queues: Map<string, Chores>
  /**
   * A queue's fiber holds a permit of this semaphore while it yields. That limits how many such
   * fibers run at once, so the server's other work goes on when thousands of queues are due
   * together.
   */
  readonly pace: Semaphore.Semaphore
}

interface Chores {
  readonly keys: QueueKeys
  /** Keys to check. Those that end with a slash also stand for all keys below them. */
  readonly toCheck: Set<string>
  readonly isDue: Latch.Latch
  /**
   * The next time at which something in the queue is due, if that is more than `watchMs` away. The
   * queue then has no timer of its own, and `watchClock` wakes it.
   */
  farMs?: number | undefined
}

/** The interval at which the leader reads the wall clock, which can be set at any time. */
const watchMs = 1000

export const retryMs = 500

/**
 * Iterates over the keys below a prefix. The store may change during the iteration. `folderOf` maps
 * a key to a longer prefix, its folder. If it is given, only the first key of each folder is
 * yielded.
 */
export function* keysBelow(store: LocalStore, prefix: string, folderOf?: (key: string) => string): Generator<Stored> {
  for (let from = prefix;;) {
    const [next] = firstKeys(store.state, prefix, 1, from)
    if (next === undefined) return
    yield next
    const folder = folderOf?.(next.key)
    from = folder && next.key.startsWith(folder) ? `${folder.slice(0, -1)}0` : `${next.key}\0`
  }
}

/** Returns true if the rules would write anything. It leaves the local state as it is. */
export const wouldChange = (store: LocalStore, rules: (keys: Keys) => void): boolean => {
  let isChanged = false
  const change = (): void => void (isChanged = true)
  rules({ ...keysIn(store.state), put: change, delete: change })
  return isChanged
}

/** Proposes a command, and pauses if it fails. Returns false if there was no answer. */
export const propose = Effect.fnUntraced(function*(leader: Leader, command: JobCommand) {
  const client = protocol.on({ ...leader, read: () => Effect.never })
  const answer = yield* Effect.option(client.propose({ _tag: "Jobs", ...command }))
  if (answer._tag === "None" || answer.value._tag !== "Jobs") yield* Effect.sleep(retryMs)
  return answer._tag === "Some"
})

/**
 * Yields the key prefix of each queue. It scans the keys as bytes, so that a key that isn't valid
 * text can't hide the queues after it.
 */
function* allRoots(store: LocalStore): Generator<string> {
  for (let from = allQueues;;) {
    const [[key] = [""]] = store.state.keys.entries(from)
    if (!key.startsWith(allQueues)) return
    const root = rootOf(key)
    yield ByteKeys.toText(root) ?? ""
    from = root === "" ? `${key}\0` : `${root.slice(0, -1)}0`
  }
}

/** Returns the keys to check after a key has changed. */
const toCheckAfter = (keys: QueueKeys, key: string): ReadonlyArray<string> => {
  if (key.startsWith(keys.workers)) return [keys.runningAt(key.slice(keys.workers.length), ""), keys.turns]
  if (key.startsWith(keys.hosts)) return [keys.running]
  if (key.startsWith(keys.logs) || key.startsWith(keys.starts)) return [key]
  if (key === keys.coordinator || key.startsWith(keys.groupRates)) return [keys.groups]
  if (key === keys.receiver || key.startsWith(keys.groups) || key.startsWith(keys.delayed)) return [key]
  const series = seriesIn(key)
  return series === undefined ? [] : [keys.orderOf(series)]
}

function* expand({ workers, store }: Maintainer, keys: QueueKeys, toCheck: Iterable<string>): Generator<string> {
  for (const checked of toCheck) {
    const worker = checked === keys.receiver ? workerOfReceiver(textOf(keysIn(store.state).get(checked)?.value)) : ""
    if (!workers.has(keys.root, worker)) yield checked
    if (checked.endsWith("/")) yield* Iterable.map(keysBelow(store, checked), ({ key }) => key)
  }
}

/**
 * Reads the clock at intervals, and wakes the queues that are about to be due. One loop serves all
 * queues, because a timer for each would keep the leader busy.
 */
const watchClock = Effect.fnUntraced(function*({ queues }: Maintainer) {
  const clock = yield* Clock.Clock
  const hooks = yield* TestHooks.Current
  // Returns the earliest time at which a queue needs attention, so that a test's clock can skip
  // ahead to it. A queue without `farMs` counts as due now, because it can set `farMs` at any
  // moment.
  const firstMs = (): number => Iterable.reduce(queues.values(), Infinity, (ms, { farMs = 0 }) => Math.min(ms, farMs))
  const pause = hooks.pause(watchMs, () => firstMs() - watchMs - clock.currentTimeMillisUnsafe())
  for (let latestMs = 0, woken = 0;; yield* pause) {
    const nowMs = clock.currentTimeMillisUnsafe()
    const isSetBack = nowMs < latestMs - clockStepMs / 2
    for (const { farMs = Infinity, isDue, keys, toCheck } of queues.values()) {
      if (isSetBack) toCheck.add(keys.delayed).add(keys.starts).add(keys.due)
      if ((isSetBack || farMs <= nowMs + watchMs) && isDue.openUnsafe() && ++woken % 64 === 0) yield* Effect.yieldNow
    }
    latestMs = nowMs
  }
})

/** Proposes commands until nothing in the queue is due, and `keys` need no more correction. */
const maintain = Effect.fnUntraced(function*(maintainer: Maintainer, queue: QueueKeys, keys: ReadonlyArray<string>) {
  const { name, receiver } = queue
  const seen = maintainer.store.state.revision
  // Use one time for all commands. Otherwise, a steady flow of due jobs would keep this loop
  // running, and the other chores waiting.
  const timeMs = Math.max(0, yield* Clock.currentTimeMillis)
  while (true) {
    yield* maintainer.pace.withPermit(Effect.yieldNow)
    const command = { queue: name, timeMs, action: { _tag: "Keep", keys, seen } } as const
    const trial = Result.try(() =>
      wouldChange(maintainer.store, (all) => new Rules(all, command).execute(command.action))
    )
    // If the trial throws, the real command would too. Don't propose it, and don't stop the leader.
    if (Result.isFailure(trial)) return yield* Effect.sleep(retryMs)
    if (!trial.success) return
    // List the key `receiver` in only one command. `Keep` deletes that key, and the worker that it
    // names may have reconnected and written it again since.
    if (yield* propose(maintainer.leader, command)) keys = keys.filter((key) => key !== receiver)
  }
})

const correctSchedules = Effect.fnUntraced(function*({ leader, pace, store }: Maintainer, keys: QueueKeys) {
  // Wait before correcting schedules, because this server's clock may be the one that is wrong, as
  // after a boot. A correction by a wrong clock would make a schedule add a second job for a time
  // for which it has already added one.
  yield* Effect.sleep("5 minutes")
  for (const { key } of keysBelow(store, keys.due)) {
    const command = correction(keysIn(store.state), keys, yield* Clock.currentTimeMillis, key)
    yield* command === undefined ? pace.withPermit(Effect.yieldNow) : propose(leader, command)
  }
})

/**
 * Runs the maintenance of one queue. Ends when the queue has no keys to check and nothing that will
 * become due.
 */
const serve = Effect.fnUntraced(function*(maintainer: Maintainer, chores: Chores) {
  for (const { isDue, keys, toCheck } = chores;;) {
    isDue.closeUnsafe()
    if (toCheck.delete(keys.due)) yield* Effect.forkChild(correctSchedules(maintainer, keys))
    const some = [...toCheck]
    toCheck.clear()
    for (const chunk of Iterable.chunksOf(expand(maintainer, keys, some), jobsMax)) {
      for (const part of toCommands(chunk, () => 0, weightOf)) yield* maintain(maintainer, keys, part)
    }
    yield* maintain(maintainer, keys, [])
    const firing = dueSchedules(keysIn(maintainer.store.state), keys, yield* Clock.currentTimeMillis)
    if (firing !== undefined) yield* propose(maintainer.leader, firing)
    const store = keysIn(maintainer.store.state)
    const firstMs = (prefix: string) => store.first(prefix, 1).map(({ key }) => timeIn(prefix, key))
    const timed = [keys.delayed, keys.expiring, keys.due]
    const dueMs = Math.min(...timed.flatMap(firstMs), ...RateLimits.endsMs(store, keys))
    if (dueMs === Infinity && !isDue.isOpen()) return void maintainer.queues.delete(keys.root)
    const nowMs = yield* Clock.currentTimeMillis
    chores.farMs = dueMs <= nowMs + watchMs ? undefined : dueMs
    if (chores.farMs !== undefined) yield* isDue.await
    else yield* Effect.timeoutOption(isDue.await, Math.max(1, Math.min(dueMs - nowMs, clockStepMs / 2)))
  }
})

export const maintainQueues = (store: LocalStore, workers: WorkerConnections, leader: Leader): Effect.Effect<never> =>
  Effect.scoped(Effect.gen(function*() {
    const maintainer: Maintainer = { store, workers, leader, queues: new Map(), pace: Semaphore.makeUnsafe(16) }
    const fibers = yield* FiberSet.make<void, never>()
    const fork = yield* FiberSet.runtime(fibers)()
    /**
     * Wakes the maintenance of the queue that `key` belongs to. `toCheck` chooses the keys that it
     * then checks.
     */
    const check = (key: string, toCheck = toCheckAfter): void => {
      const root = rootOf(key)
      const known = maintainer.queues.get(root)
      const chores = known ?? { keys: keysOf(nameIn(allQueues, root)), toCheck: new Set(), isDue: Latch.makeUnsafe() }
      if (chores.keys.root !== root) return
      for (const checked of toCheck(chores.keys, key)) chores.toCheck.add(checked)
      chores.isDue.openUnsafe()
      maintainer.queues.set(root, chores)
      if (known === undefined) fork(Effect.andThen(Effect.yieldNow, serve(maintainer, chores)))
    }
    const stop = store.onJobs((news) => {
      for (const key of news?.changed ?? []) check(ByteKeys.toText(key) ?? "")
    })
    workers.onLeft = ({ receiver }) => check(receiver)
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => {
        stop()
        workers.onLeft = undefined
        workers.endAll()
      })
    )
    yield* FiberSet.run(fibers, watchClock(maintainer))
    // A new leader doesn't know what has changed under earlier leaders, so it checks everything.
    for (const root of allRoots(store)) {
      check(root, (keys) => [keys.receiver, keys.running, keys.groups, keys.delayed, keys.logs, keys.starts, keys.due])
      check(root, (keys) => [keys.orders])
      yield* Effect.yieldNow
    }
    return yield* Effect.andThen(FiberSet.join(fibers), Effect.never)
  }))
