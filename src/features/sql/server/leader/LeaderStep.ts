/**
 * The rules of a database's leader, as a pure function. The *writer* is the SQLite process that
 * runs the requests. The rules ensure three things. Each request ends once. While the write lock is
 * held, only its owner's requests run. No reply is sent before the log has committed the rows that
 * it shows, unless the client accepts tentative replies.
 */
import { failuresMax, lockHoldMs } from "../../model/Limits.ts"
import { isSame, type Version } from "../../model/Messages.ts"
import { phaseOf } from "./LeaderPhase.ts"
import type { Action, Event, FileFacts, Reply, State, Step, Upkeep } from "./LeaderState.ts"
import { continues, deadlineOf, free, type Held, isOwner } from "./WriteLock.ts"
import * as WriteQueue from "./WriteQueue.ts"

const wake: Action = { _tag: "Wake" }

const to = (state: State, ...actions: ReadonlyArray<Action>): Step => ({ state, actions })

const putBack = (state: State, requests: ReadonlyArray<WriteQueue.Request>): State =>
  requests.length === 0 ? state : { ...state, waiting: WriteQueue.putBack(state.waiting, requests) }

/** Forgets the open transaction. */
const unlock = (state: State): State => {
  const { lock } = state
  if (lock === free) return state
  return putBack({ ...state, lock: free }, lock._tag === "Held" && lock.next !== undefined ? [lock.next] : [])
}

/**
 * Frees the lock if it has expired. The owner's transaction stays open, and can still continue
 * unless another request runs first.
 */
const expire = (state: State, nowMs: number): State => {
  const { idleMs, lock } = state
  if (lock._tag === "Free" || nowMs < deadlineOf(lock, idleMs)) return state
  return { ...state, lock: { _tag: "Free", turn: lock.turn } }
}

/** Returns the time at which the writer must look at the lock again. */
const wakeTimeOf = ({ admission, idleMs, lock, waiting }: State): number => {
  if (lock._tag === "Free") return Infinity
  const isAwaited = !WriteQueue.isEmpty(waiting) || admission._tag === "Draining" || lock.connections !== undefined
  return isAwaited ? deadlineOf(lock, idleMs) : Infinity
}

/**
 * Handles a client's rollback. Each reply to the lock's owner carries a new transaction id
 * (`turn`). Any of those ids is accepted, because the owner may have missed the latest reply.
 */
const rollBack = (state: State, request: WriteQueue.Request): State => {
  const { lock } = state
  if (!continues(lock, request) && !isOwner(lock, request.run.turn)) return state
  const isRunning = lock._tag === "Held" && lock.turn === undefined
  return isRunning ? { ...state, lock: { ...lock, isReleased: true } } : unlock(state)
}

const onArrived = (state: State, request: WriteQueue.Request): Step => {
  const { lock } = state
  const { holdMs, staysOpen, turn, work } = request.run
  if (state.isRefusing) return to(state, { _tag: "Refuse", requests: [request], error: "Overloaded" })
  if (work.length === 0) return to(rollBack(state, request), { _tag: "Acknowledge", request }, wake)
  if (lock._tag === "Held" && lock.next === undefined) {
    if (continues(lock, request)) return to({ ...state, lock: { ...lock, next: request, idleSinceMs: Infinity } }, wake)
    const mayBeOpen = holdMs !== undefined || staysOpen === true
    if (mayBeOpen && lock.answered !== undefined && isSame(lock.answered.turn, turn)) {
      return to(state, { _tag: "Answer", request, bytes: lock.answered.reply })
    }
  }
  const next = { ...state, waiting: WriteQueue.add(state.waiting, request) }
  return lock._tag === "Held" && !WriteQueue.isEmpty(state.waiting) ? to(next) : to(next, wake)
}

/**
 * Before a transfer of leadership, takes the requests for the write lock out of the queue. Other
 * writes go on.
 */
const postpone = (state: State): State => {
  const { admission } = state
  if (admission._tag === "Open") return state
  const all = WriteQueue.toArray(state.waiting)
  return {
    ...state,
    admission: { ...admission, postponed: admission.postponed.concat(all.filter(WriteQueue.asksForLock)) },
    waiting: { front: all.filter((request) => !WriteQueue.asksForLock(request)) }
  }
}

const begin = (state: State, upkeep: Upkeep): Step => to({ ...state, writer: upkeep }, { _tag: "Upkeep", upkeep })

/**
 * Chooses the next work: waiting, opening the writer, or running a batch of requests. The writer is
 * opened only when a request needs it.
 */
const serve = (state: State, { hasChain, writer }: FileFacts): Step => {
  const { lock, waiting } = state
  if (lock._tag === "Held" ? lock.next === undefined : WriteQueue.isEmpty(waiting)) {
    return to({ ...state, writer: "Ready" }, { _tag: "Wait", untilMs: wakeTimeOf(state) })
  }
  const all = WriteQueue.toArray(unlock(state).waiting)
  const first = all[0] as WriteQueue.Request
  const isContinued = continues(lock, first)
  if (!hasChain || writer === "Closed" || (writer === "Worn" && !isContinued)) return begin(state, "Opening")
  const requests = WriteQueue.firstBatch(all)
  const next: State = {
    ...state,
    writer: "Running",
    lock: lock._tag === "Held" ? { ...lock, turn: undefined, next: undefined, answered: undefined } : free,
    waiting: { front: all.slice(requests.length) },
    running: requests,
    // A request that has failed too often also counts as a failure of the writer. The leader then
    // reopens the writer and runs a test statement, because the request may not be to blame.
    failures: state.failures + Number(first.failures >= failuresMax)
  }
  return to(next, { _tag: "Run", requests, isContinued })
}

/**
 * Removes the first `count` running requests. If the lock's owner has a request running, that
 * request is the first one, so removing it frees the lock.
 */
const leave = (state: State, count: number): State => {
  const next = { ...state, running: state.running.slice(count) }
  return state.lock.turn === undefined ? unlock(next) : next
}

const onIdle = (given: State, facts: FileFacts, nowMs: number): Step => {
  const returned = given.running.length === 0 ? given : putBack(leave(given, Infinity), given.running)
  const hasFailed = given.failures > 0
  const isRepaired = given.isRefusing && facts.hasFile && !hasFailed
  const state = postpone(expire(isRepaired ? { ...returned, isRefusing: false } : returned, nowMs))
  const phase = phaseOf({ ...facts, hasFailed, hasOpenTransaction: state.lock.turn !== undefined })
  return phase === "Serving" ? serve(state, facts) : begin(state, phase)
}

/** Sends replies. If one of them goes to the lock's owner, the owner's idle time starts now. */
const answer = (given: State, replies: ReadonlyArray<Reply>, nowMs: number): Step => {
  const { lock } = given
  const actions = replies.map(({ bytes, request }): Action => ({ _tag: "Answer", request, bytes }))
  const own = replies.find(({ open }) => open !== undefined && isSame(open.turn, lock.turn))
  if (lock._tag === "Free" || lock.next !== undefined || own === undefined) return { state: given, actions }
  const { turn } = own.request.run
  const answered = turn && { turn, reply: own.bytes }
  const state = { ...given, lock: { ...lock, idleSinceMs: nowMs, answered } }
  return { state, actions: wakeTimeOf(state) === Infinity ? actions : [...actions, wake] }
}

const isFinal = ({ applied }: State, { isCurrent, serial }: Reply): boolean => isCurrent && serial <= applied

const answerFinal = (state: State, nowMs: number): Step => {
  const final = state.replies.filter((reply) => isFinal(state, reply))
  if (final.length === 0) return to(state)
  return answer({ ...state, replies: state.replies.filter((reply) => !isFinal(state, reply)) }, final, nowMs)
}

const lockAfter = ({ lock }: State, { open, request }: Reply, nowMs: number): State["lock"] => {
  if (open === undefined || (lock._tag === "Held" && lock.isReleased === true)) return free
  const { isHeld, turn } = open
  if (!isHeld) return { _tag: "Free", turn }
  const renewed = { turn, holdMs: request.run.holdMs ?? lockHoldMs, idleSinceMs: Infinity }
  return lock._tag === "Held" ? { ...lock, ...renewed } : { _tag: "Held", owner: turn, sinceMs: nowMs, ...renewed }
}

const onReplied = (given: State, reply: Reply, nowMs: number): Step => {
  const state = { ...given, running: given.running.slice(1), lock: lockAfter(given, reply, nowMs) }
  const isTentative = reply.open !== undefined && reply.request.run.isTentative === true
  if (isTentative || isFinal(state, reply)) return answer(state, [reply], nowMs)
  const next = { ...state, replies: [...state.replies, reply] }
  return reply.isCurrent ? to(next) : to(next, { _tag: "Confirm", reply })
}

const onConfirmed = (state: State, reply: Reply, isLeader: boolean, nowMs: number): Step => {
  const { lock, replies } = state
  const position = replies.indexOf(reply)
  if (position < 0) return to(state)
  if (isLeader) return answerFinal({ ...state, replies: replies.with(position, { ...reply, isCurrent: true }) }, nowMs)
  const next = { ...state, replies: replies.toSpliced(position, 1) }
  const refusal: Action = { _tag: "Refuse", requests: [reply.request], error: "NotLeader" }
  return to(isOwner(lock, reply.open?.turn) ? unlock(next) : next, refusal, wake)
}

/**
 * Called when the log will never get some of the writer's pages. Drops the unsent replies that may
 * show rows from those pages, and queues their requests again.
 */
const onBroken = (state: State): Step => {
  const lost = state.replies.filter(({ serial }) => serial > state.applied)
  const replies = state.replies.filter(({ serial }) => serial <= state.applied)
  return to(putBack({ ...unlock(state), replies }, lost.map(({ request }) => request)), wake)
}

const onConnection = (state: State, turn: Version, change: number): Step => {
  const { lock } = state
  if (lock._tag === "Free" || !isOwner(lock, turn)) return to(state)
  const next: Held = { ...lock, connections: Math.max(0, (lock.connections ?? 0) + change) }
  return to({ ...state, lock: next }, wake)
}

const onTransfer = (state: State, change: number): Step => {
  const { admission } = state
  const before = admission._tag === "Draining" ? admission : { transfers: 0, postponed: [] }
  const transfers = before.transfers + change
  if (transfers > 0) return to({ ...state, admission: { ...before, _tag: "Draining", transfers } }, wake)
  return to(putBack({ ...state, admission: { _tag: "Open" } }, before.postponed), wake)
}

const refuseWaiting = (given: State, error: "NotLeader" | "Overloaded"): Step => {
  const state = unlock(given)
  const { admission, waiting } = state
  const isOpen = admission._tag === "Open"
  const requests = WriteQueue.toArray(waiting).concat(isOpen ? [] : admission.postponed)
  const emptied = isOpen ? admission : { ...admission, postponed: [] }
  const next = { ...state, admission: emptied, waiting: WriteQueue.empty, isRefusing: true }
  return to(next, { _tag: "Refuse", requests, error })
}

const onTermEnded = (state: State): Step => {
  const begun = state.replies.map(({ request }) => request).concat(state.running)
  return refuseWaiting(putBack({ ...state, writer: "Ended", replies: [], running: [] }, begun), "NotLeader")
}

const onFailed = (given: State): Step => {
  const state = { ...given, failures: given.failures + 1 }
  return state.failures < failuresMax ? to(state) : begin(state, "Troubled")
}

export const step = (state: State, event: Event, nowMs: number): Step => {
  if (state.writer === "Ended") {
    if (event._tag !== "Arrived") return to(state)
    return to(state, { _tag: "Refuse", requests: [event.request], error: "NotLeader" })
  }
  switch (event._tag) {
    case "Arrived":
      return onArrived(expire(state, nowMs), event.request)
    case "Idle":
      return onIdle(state, event.facts, nowMs)
    case "Replied":
      return onReplied(state, event.reply, nowMs)
    case "PassedOn":
      return to(leave(state, 1))
    case "GivenUp": {
      const requests = state.running.slice(0, event.count)
      return to(leave(state, event.count), { _tag: "Refuse", requests, error: "Overloaded" })
    }
    case "Applied":
      return answerFinal({ ...state, applied: event.serial }, nowMs)
    case "Broken":
      return onBroken(state)
    case "Confirmed":
      return onConfirmed(state, event.reply, event.isLeader, nowMs)
    case "Connected":
      return onConnection(state, event.turn, 1)
    case "Disconnected":
      return onConnection(state, event.turn, -1)
    case "Opened":
      return to({ ...state, failures: 0 })
    case "Failed":
      return onFailed(state)
    case "Stalled":
      return refuseWaiting(state, "Overloaded")
    case "TransferPlanned":
      return onTransfer(state, 1)
    case "TransferEnded":
      return onTransfer(state, -1)
    case "TermEnded":
      return onTermEnded(state)
  }
}
