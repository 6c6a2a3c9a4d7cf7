/**
 * The rules of flows, which are trees of jobs in which a parent waits for its children. Workers and
 * clients of every version end, retry and remove the jobs of a flow like any other jobs, without
 * updating the flow. The leader then proposes `Follow`, which *follows* such a job: it updates the
 * flow's records to match the job's keys. From feature level 4 on, a command that completes a job
 * follows it at once. Every server runs these rules, so what they compute is fixed for each feature
 * level.
 */
import { hasFeature } from "../../../../support/Features.ts"
import {
  childKey,
  decodeChild,
  decodeMember,
  encodeChild,
  encodeMember,
  flowKeysOf,
  type Member
} from "../FlowRecords.ts"
import { type FlowJob, type FlowPart, type FlowStep, type Followed, type JobRef, weightOf } from "../JobCommands.ts"
import { type JobResult, noResult, type PartResult } from "../JobResults.ts"
import {
  childKeepMs,
  flowChangeBytes,
  flowChangesMax,
  flowLevelsMax,
  flowOpenMs,
  flowPartMax,
  flowTokenMax
} from "../Limits.ts"
import { fits, keysOf, longestKey, placeAfter, type QueueKeys, splitKey } from "../QueueKeys.ts"
import { decodeHeader, decodeOutcome, encodeChildError, textOf, withoutPayload } from "../QueueRecords.ts"
import { type Keys, Moves, type Stored } from "./JobMoves.ts"
import * as Steps from "./StepRules.ts"
import { continuesAttempt, wokenPlace } from "./WakeRules.ts"

/** A job of a flow, with the keys that show its state. */
interface Found extends JobRef {
  readonly member: Member
  readonly keys: QueueKeys
  readonly blocked: Stored | undefined
  readonly ended: Stored | undefined
  readonly state: "present" | "completed" | "removed"
}

const isSame = (a: JobRef, b: JobRef | undefined): boolean => a.id === b?.id && a.queue === b.queue

const indexOf = (job: FlowJob): number => job.parent?.index ?? 0

const notTree = (): Error => new Error("a flow must be a tree that begins with its root and has each job once")

/**
 * Returns the parents of `jobs` that are not listed before their child in `jobs`, and so must exist
 * already. Throws unless the jobs can be part of a tree, because a cycle would keep the leader from
 * following all other flows.
 */
const outerParents = (root: JobRef, jobs: ReadonlyArray<FlowJob>): ReadonlyArray<JobRef> => {
  if (jobs.length === 0) throw notTree()
  return jobs.flatMap((job, i) => {
    const { parent } = job
    const earlier = jobs.slice(0, i)
    const isPlaced = parent === undefined ? i === 0 && isSame(job, root) : !isSame(job, root)
    if (!isPlaced || earlier.some((other) => isSame(job, other))) throw notTree()
    return parent === undefined || earlier.some((other) => isSame(parent, other)) ? [] : [parent]
  })
}

export class FlowRules {
  readonly #store: Keys
  readonly #timeMs: number
  #left = flowChangesMax
  /** The queues that this command has used, by their names. */
  readonly queues = new Map<string, { readonly keys: QueueKeys; readonly moves: Moves }>()

  constructor(store: Keys, timeMs: number) {
    this.#timeMs = timeMs
    this.#store = {
      ...store,
      put: (key, value) => {
        this.#left -= weightOf(key) + value.length / flowChangeBytes
        store.put(key, value)
      },
      delete: (key) => {
        this.#left -= weightOf(key)
        store.delete(key)
      }
    }
  }

  execute(queue: string, step: FlowStep): JobResult {
    if (step._tag !== "Abort" && step.jobs.length > flowPartMax) {
      throw new Error(`a command changes at most ${flowPartMax} jobs of flows`)
    }
    if (step._tag === "Part") return this.#addPart({ queue, id: step.id }, step)
    if (step._tag === "Children") return this.#addChildren({ queue, id: step.id }, step)
    if (step._tag === "Abort") {
      const root = this.find({ queue, id: step.id })
      if (root?.member.open?.token === step.token) this.#remove(root, undefined)
    } else for (const job of step.jobs) if (this.#left > 0) this.follow(job)
    return noResult
  }

  #queue(name: string): { readonly keys: QueueKeys; readonly moves: Moves } {
    let queue = this.queues.get(name)
    if (queue === undefined) {
      const keys = keysOf(name)
      this.queues.set(name, queue = { keys, moves: new Moves(this.#store, keys, this.#store.revision - 1) })
    }
    return queue
  }

  #member(job: JobRef): Member | undefined {
    const stored = this.#store.get(flowKeysOf(job).member)
    return stored && decodeMember(stored.value)
  }

  find({ id, queue }: JobRef): Found | undefined {
    const store = this.#store
    const member = this.#member({ id, queue })
    if (member === undefined) return undefined
    const { keys } = this.#queue(queue)
    if (member.blocked !== undefined) {
      // If the `blocked` key is gone, the job was removed. A job that has its id now is a different
      // job, which was added later.
      const blocked = store.get(member.blocked)
      return { queue, id, member, keys, blocked, ended: undefined, state: blocked ? "present" : "removed" }
    }
    const job = store.get(keys.job(id))
    const isLater = job !== undefined && job.createRevision !== (member.since ?? job.createRevision)
    if (
      (hasFeature(store, "steps") && isLater) || (hasFeature(store, "cancelDescendants") && member.isCancelled === true)
    ) {
      return { queue, id, member, keys, blocked: undefined, ended: undefined, state: "removed" }
    }
    const ended = store.get(keys.endOf(id))
    const state = job ? "present" : ended ? "completed" : "removed"
    return { queue, id, member, keys, blocked: undefined, ended, state }
  }

  /**
   * Returns `IdsTaken` if one of the ids is in use, and `Busy` if an earlier flow still holds one.
   * A flow holds its ids while it is being added, and after its end until the leader has cleaned it
   * up.
   */
  #refuseIds(jobs: ReadonlyArray<FlowJob>, isBeingAdded: boolean): PartResult | undefined {
    const store = this.#store
    const taken = jobs.filter(({ id, queue }) => {
      const { keys } = this.#queue(queue)
      return store.get(keys.job(id)) !== undefined || store.get(keys.endOf(id)) !== undefined
    })
    const isBusy = isBeingAdded
      || taken.length === 0 && jobs.some((job) => store.get(flowKeysOf(job).member) !== undefined)
    return isBusy || taken.length > 0 ? { _tag: isBusy ? "Busy" : "IdsTaken", taken } : undefined
  }

  /**
   * Adds the children of a step to a running job. Skips those whose position is already filled, so
   * that a later attempt can safely send them all again.
   */
  #addChildren(parent: JobRef, step: Extract<FlowStep, { readonly _tag: "Children" }>): PartResult {
    const store = this.#store
    const own = flowKeysOf(parent)
    const { jobs, range, revision, worker } = step
    if (outerParents(parent, jobs).length < jobs.length || !jobs.every((job) => isSame(parent, job.parent))) {
      throw notTree()
    }
    const { keys } = this.#queue(parent.queue)
    const running = store.get(keys.runningAt(worker, parent.id))
    if (running?.createRevision !== revision) return { _tag: "FlowGone" }
    const missing = jobs.filter((job) => [own.pending, own.done].every((at) => !store.get(childKey(at, indexOf(job)))))
    const found = this.find(parent)
    const member = found?.member ?? { root: parent, children: 0, since: store.get(keys.job(parent.id))?.createRevision }
    const refusal = this.#refuseIds(missing, found?.state === "removed")
    if (refusal !== undefined) return refusal
    const children = Math.max(member.children, ...jobs.map((job) => indexOf(job) + 1))
    const onChildFailure = decodeHeader(running.value).options?.onChildFailure
    store.put(own.member, encodeMember({ ...member, children, onChildFailure }))
    for (const [i, job] of missing.entries()) this.#add(member.root, job, i, true, range)
    return { _tag: "PartAdded" }
  }

  #addPart(root: JobRef, { isLast, jobs, token }: FlowPart): PartResult {
    const store = this.#store
    const isFirst = jobs[0]?.parent === undefined
    const parents = outerParents(root, jobs)
    if (token.length > flowTokenMax || (isFirst && parents.length > 0)) throw notTree()
    const before = this.find(root)
    if (!isFirst && (before?.member.open?.token !== token || before.state === "removed")) return { _tag: "FlowGone" }
    const refusal = this.#refuseIds(jobs, isFirst && before?.member.open !== undefined)
    if (refusal !== undefined) return refusal
    if (!parents.every((parent) => isSame(root, this.#member(parent)?.root))) return { _tag: "FlowGone" }
    for (const [i, job] of jobs.entries()) this.#add(root, job, i, isFirst && isLast)
    const open = isLast ? undefined : { token, atMs: this.#timeMs }
    if (!isFirst || !isLast) store.put(flowKeysOf(root).member, encodeMember({ ...this.#member(root), open }))
    return { _tag: "PartAdded" }
  }

  #add(root: JobRef, job: FlowJob, next: number, isWhole: boolean, siblings?: Member["siblings"]): void {
    const { dueMs, element: payload, id, isBrief, parent, ticket: header } = job
    const store = this.#store
    const { keys } = this.#queue(job.queue)
    const { options } = decodeHeader(header)
    if (!fits(longestKey(keys, id)) || !fits(childKey(flowKeysOf(job).results, 0))) throw new Error("an id is too long")
    const children = options?.children ?? 0
    const blocked = isWhole && children === 0
      ? undefined
      : `${keys.blocked}${placeAfter(store.revision - 1, next, options?.priority)}/${id}`
    store.put(keys.job(id), payload)
    if (blocked === undefined) this.#release(job, dueMs, header)
    else store.put(blocked, header)
    const onChildFailure = hasFeature(store, "failurePolicy") ? options?.onChildFailure : undefined
    const depth = !hasFeature(store, "flowDepth") || parent === undefined
      ? undefined
      : (this.#member(parent)?.depth ?? 0) + 1
    const member: Member = { root, parent, children, blocked, dueMs, isBrief, onChildFailure, siblings, depth }
    store.put(flowKeysOf(job).member, encodeMember(member))
    if (parent !== undefined) store.put(childKey(flowKeysOf(parent).pending, parent.index), encodeChild(job))
  }

  #release({ id, queue }: JobRef, dueMs: number | undefined, header: Uint8Array, place?: string): void {
    const { keys, moves } = this.#queue(queue)
    if (dueMs !== undefined && dueMs > this.#timeMs) this.#store.put(keys.delayedUntil(dueMs, id), header)
    else moves.wait(id, decodeHeader(header), place)
  }

  /** Returns the parent, if it still waits for this job. */
  #waiterOf({ id, member: { parent }, queue }: Found): Found | undefined {
    const link = parent && this.#store.get(childKey(flowKeysOf(parent).pending, parent.index))
    // Check that the link names this job, because the parent may have been removed, and its id
    // reused by a later flow.
    return parent && link && textOf(link.value) === encodeChild({ id, queue }) ? this.find(parent) : undefined
  }

  /**
   * Returns true if an ancestor was cancelled. Checking only the parent is not enough: if the
   * grandparent was cancelled, the parent may complete before the leader removes it.
   */
  #isBelowCancelled(job: Found, levels: number = flowLevelsMax): boolean {
    const parent = levels > 0 && hasFeature(this.#store, "cancelDescendants") ? this.#waiterOf(job) : undefined
    return parent !== undefined && (parent.member.isCancelled === true || this.#isBelowCancelled(parent, levels - 1))
  }

  follow({ place, ...ref }: Followed): void {
    const job = this.find(ref)
    if (job === undefined) return
    const store = this.#store
    const { open, parent } = job.member
    const waiter = this.#waiterOf(job)
    if (job.state !== "present") return this.#hasPending(job) ? undefined : this.#end(job, waiter)
    // A job is an orphan if its parent was removed, or has completed without waiting for it.
    const isOrphan = waiter?.state === "removed" || (waiter?.state === "completed" && hasFeature(store, "steps"))
    if (isOrphan || (open !== undefined && Math.abs(this.#timeMs - open.atMs) > flowOpenMs)) {
      return this.#remove(job, place)
    }
    if (parent !== undefined && waiter?.state === "present" && job.ended && this.#does(waiter, "continue")) {
      this.#unlink(job)
      store.put(childKey(flowKeysOf(parent).done, parent.index), encodeChild({ ...ref, state: "failed" }))
      return this.#afterChild(waiter, job)
    }
    if (parent !== undefined && waiter !== undefined) this.#reportFailure(job, waiter, parent.index)
    this.#unblock(job)
  }

  /**
   * Records under the parent's `failed` keys which job has failed: the child `job` itself, or a
   * descendant that blocks it. If a step of the parent added the child, this wakes the parent, so
   * that the step decides what to do.
   */
  #reportFailure(job: Found, parent: Found, index: number): void {
    const store = this.#store
    const key = childKey(flowKeysOf(parent).failed, index)
    const passesOn = !hasFeature(store, "failurePolicy") ||
      (!this.#does(job, "fail") && this.#heldAt(job) !== undefined)
    const [below] = passesOn ? store.first(flowKeysOf(job).failed, 1) : []
    const failed = job.ended === undefined ? textOf(below?.value) : encodeChild({ queue: job.queue, id: job.id })
    const known = store.get(key)
    // Notice a new failure even if an earlier one is still recorded. A retried job can fail again
    // before the leader has updated the flow for the retry.
    const isRepeated = hasFeature(store, "repeatedFailures") &&
      ((job.ended ?? below)?.revision ?? 0) > (known?.revision ?? 0)
    if (failed === textOf(known?.value) && !isRepeated) return
    if (failed === "") return this.#clearFailure(job, parent, index)
    store.put(key, failed)
    if (job.member.siblings !== undefined && parent.state === "present") this.#wake(parent)
  }

  /**
   * Deletes the parent's record of a child's failure. If other children have failed too, this wakes
   * the parent, so that its handler can decide whether those failures matter. They may not, if the
   * step that added those children has lost a race against another step.
   */
  #clearFailure({ member }: Found, parent: JobRef, index: number): void {
    const store = this.#store
    const { failed } = flowKeysOf(parent)
    const isKnown = member.siblings !== undefined && store.get(childKey(failed, index)) !== undefined
    store.delete(childKey(failed, index))
    const found = isKnown && store.first(failed, 1).length > 0 ? this.find(parent) : undefined
    if (found?.state === "present") this.#wake(found)
  }

  /** Returns the key that holds a job's state, if the job waits for nothing but its children. */
  #heldAt({ blocked, id, keys }: Found): Stored | undefined {
    return blocked ?? Steps.suspendedPlace(this.#store, keys, id, "for children")
  }

  #wake({ id, keys, queue }: Found): void {
    Steps.wake(this.#store, keys, this.#queue(queue).moves, id)
  }

  #hasPending(job: JobRef): boolean {
    return this.#store.first(flowKeysOf(job).pending, 1).length > 0
  }

  #does({ member }: Found, onChildFailure: Member["onChildFailure"]): boolean {
    return hasFeature(this.#store, "failurePolicy") && member.onChildFailure === onChildFailure
  }

  /**
   * Returns the first descendant that is recorded as failed, or `undefined` if that job has been
   * retried since. The other failed descendants are then checked when the leader follows the retry.
   */
  #failedBelow(job: JobRef): JobRef | undefined {
    const [failed] = this.#store.first(flowKeysOf(job).failed, 1).map(({ value }) => this.find(decodeChild(value)))
    return failed?.state === "present" && failed.ended !== undefined ? failed : undefined
  }

  /**
   * Called when a child has ended. If a step of the parent added it, and no other child of that
   * step is pending, this wakes the parent, even if another step still has pending children.
   */
  #afterChild(parent: Found, { member: { siblings } }: Found): void {
    this.#unblock(parent)
    if (siblings === undefined) return
    const { pending } = flowKeysOf(parent)
    const [next] = this.#store.first(pending, 1, childKey(pending, siblings.from))
    if (next !== undefined && next.key < childKey(pending, siblings.from + siblings.count)) return
    this.#wake(parent)
  }

  /**
   * Lets a job run once its whole flow is added and its children have ended. With
   * `onChildFailure: "fail"`, a failed child fails the job instead.
   */
  #unblock(job: Found): void {
    const store = this.#store
    const { blocked, id, keys, member } = job
    const held = this.#heldAt(job)
    const failed = held && this.#does(job, "fail") ? this.#failedBelow(job) : undefined
    if (held === undefined || (failed === undefined && this.#hasPending(job))) return
    if (this.#member(member.root)?.open !== undefined) return
    store.delete(held.key)
    if (blocked !== undefined) store.put(flowKeysOf(job).member, encodeMember({ ...member, blocked: undefined }))
    const header = decodeHeader(held.value)
    if (failed !== undefined) {
      const error = encodeChildError(failed)
      // Clear the job's suspension, so that a retry begins a new attempt and doesn't continue this
      // one.
      const ended = continuesAttempt(store, header) ? Steps.resumed(store, header) : header
      return this.#queue(job.queue).moves.fail(id, ended, error, this.#timeMs)
    }
    if (blocked === undefined) return this.#release(job, undefined, held.value, wokenPlace(store, keys, id, header))
    // The parent keeps its original place in the queue. If it went to the end, its children's
    // results would take up room in the store until all later flows had run.
    const place = hasFeature(store, "parentKeepsPlace") ? splitKey(keys.blocked, blocked.key).part : undefined
    this.#release(job, member.dueMs, blocked.value, place)
  }

  /**
   * Removes a job of a flow. `place` is the key that held the job's state when the leader proposed
   * the command. A running job is only detached from its parent, unless an ancestor was cancelled
   * or the queue has no worker.
   */
  #remove(job: Found, place: string | undefined): void {
    const store = this.#store
    const { blocked, ended, id, keys } = job
    const key = blocked?.key ?? (ended ? keys.failedAt(decodeOutcome(ended.value).at, id) : place)
    const isAbandoned = hasFeature(store, "removeAbandoned") && store.count(keys.workers) === 0
    const mayRun = key === undefined || (key.startsWith(keys.running) && !isAbandoned)
    if (mayRun && !this.#isBelowCancelled(job)) return this.#unlink(job)
    if (key === undefined) return
    const stored = key.startsWith(keys.root) && key.endsWith(`/${id}`) ? store.get(key) : undefined
    if (stored === undefined) return
    // Delete the payload before the key of the job's state. In the other order, clients that watch
    // the queue would report the job as completed.
    if (key.startsWith(keys.running)) store.delete(keys.job(id))
    store.delete(stored.key)
    store.delete(keys.job(id))
    if (ended !== undefined) store.delete(ended.key)
    else this.#queue(job.queue).moves.endTurn(id, decodeHeader(stored.value))
  }

  #unlink(job: Found): void {
    const { parent } = job.member
    if (parent === undefined) return
    this.#store.delete(childKey(flowKeysOf(parent).pending, parent.index))
    this.#clearFailure(job, parent, parent.index)
  }

  /**
   * Handles a job that has completed or was removed: gives its parent the result, and deletes its
   * flow keys. The results of the job's own children stay for as long as its record does.
   */
  #end(job: Found, waiter: Found | undefined): void {
    const store = this.#store
    const own = flowKeysOf(job)
    const { ended, id, keys, member: { children, isBrief, parent } } = job
    if (waiter !== undefined) this.#unlink(job)
    if (parent !== undefined && waiter?.state === "present") {
      const { done, results } = flowKeysOf(parent)
      store.put(childKey(done, parent.index), encodeChild({ ...job, state: ended ? "completed" : "removed" }))
      if (ended !== undefined) {
        const record = hasFeature(store, "resultsWithoutPayload") ? withoutPayload(ended.value) : ended.value
        store.put(childKey(results, parent.index), record)
      }
      if (hasFeature(store, "followAtOnce")) this.#afterChild(waiter, job)
    }
    if (ended !== undefined && isBrief === true) {
      store.delete(ended.key)
      store.delete(keys.expiringAt(decodeOutcome(ended.value).at + childKeepMs, id))
    } else if (ended !== undefined && children > 0) return
    // Delete the job's remaining flow keys in sorted order. Those below `done` then go before those
    // below `results`, so a reader can tell from `done` that results are missing.
    const rest = store.first(own.all, Math.max(2, Math.ceil(this.#left))).filter(({ key }) => key !== own.member)
    for (const { key } of rest) store.delete(key)
    if (store.count(own.all) === 1) store.delete(own.member)
  }
}
