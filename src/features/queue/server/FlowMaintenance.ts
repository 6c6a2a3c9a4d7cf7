/**
 * Proposes `Follow` commands while this server leads. They update the records of a flow after one
 * of its jobs has changed (`FlowRules.ts`). A flow is a tree of parent and child jobs. This module
 * finds the changed jobs by reading the store's history of changes, and skips that work while the
 * store has no flow.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Result from "effect/Result"
import { allFlows, allQueues, unescape } from "../../../layers/kv/ReservedPrefixes.ts"
import * as ByteKeys from "../../../layers/kv/store/ByteKeys.ts"
import type { LocalStore } from "../../../layers/kv/store/LocalStore.ts"
import type { Leader } from "../../../services/StateMachine.ts"
import { decodeChild, flowKeysOf, ownerOf } from "../model/FlowRecords.ts"
import type { Followed, JobRef } from "../model/JobCommands.ts"
import { flowLevelsMax, flowOpenMs, flowPartMax } from "../model/Limits.ts"
import { FlowRules } from "../model/rules/FlowRules.ts"
import { findJob, firstKeys, keysIn } from "./JobExecution.ts"
import { keysBelow, propose, retryMs, wouldChange } from "./QueueMaintenance.ts"

/** The maintainer yields to other fibers after checking this many changes or jobs. */
const sliceSteps = 128

const endPattern = new RegExp(`^${allQueues}([^/]*)/(jobs|ended)/(.*)$`, "s")

const hasFlows = (store: LocalStore): boolean => firstKeys(store.state, allFlows, 1).length > 0

class Maintainer {
  readonly #store: LocalStore
  /** The first unread change in the history, or -1 if the maintainer must check every flow. */
  position = -1
  /** The jobs to check. With `isDeep`, a job's descendants are checked as well. */
  readonly toCheck = new Map<string, { readonly job: JobRef; readonly isDeep: boolean }>()

  /**
   * How long each incomplete flow has waited for its next part, as of this round. `#silentBefore`
   * has the values of the previous round.
   */
  #silent = new Map<string, number>()
  #silentBefore = new Map<string, number>()
  #lastMs = 0
  /**
   * The time since the last round, capped so that an outage or a pause doesn't count as waiting.
   */
  #passedMs = 0

  constructor(store: LocalStore) {
    this.#store = store
  }

  checkLater(job: JobRef, isDeep: boolean): void {
    const { member } = flowKeysOf(job)
    if (!this.#store.state.keys.get(ByteKeys.ofText(member)) || this.toCheck.get(member)?.isDeep === true) return
    this.toCheck.set(member, { job, isDeep })
  }

  *#readAll(): Generator<undefined, void> {
    this.position = this.#store.changes.endPosition
    for (const { key } of keysBelow(this.#store, allFlows, (key) => flowKeysOf(ownerOf(key)).all)) {
      const job = ownerOf(key)
      this.checkLater(job, firstKeys(this.#store.state, flowKeysOf(job).pending, 1).length > 0)
      yield
    }
  }

  *#readChanges(): Generator<undefined, void> {
    for (const { changes } = this.#store; this.position < changes.endPosition; yield) {
      const change = this.position < changes.firstPosition ? undefined : changes.at(this.position++)
      const key = change === undefined ? "" : ByteKeys.toText(change.key) ?? ""
      const [, queue, kind, id = ""] = endPattern.exec(key) ?? []
      if (change === undefined) yield* this.#readAll()
      else if (queue !== undefined && (kind === "ended" || change.current === undefined)) {
        this.checkLater({ queue: unescape(queue), id }, kind === "jobs")
      } else if (key.startsWith(allFlows)) {
        const isMember = key.endsWith("/member")
        // Skip a job that has just joined a flow. It is checked together with the flow's root, so
        // that the jobs begin in their order.
        if (!isMember || change.previous !== undefined) this.checkLater(ownerOf(key), isMember)
      }
    }
  }

  #isAbandoned(part: string): boolean {
    const waitedMs = (this.#silentBefore.get(part) ?? 0) + this.#passedMs
    this.#silent.set(part, waitedMs)
    return waitedMs > flowOpenMs
  }

  /**
   * Tests whether `Follow` would change anything for a job, and returns the job as `due` if so.
   * `isOpen` is true if the job's flow is still being added.
   */
  #try(job: JobRef, timeMs: number): { readonly due: Followed | undefined; readonly isOpen: boolean } {
    const { state } = this.#store
    const found = new FlowRules(keysIn(state), timeMs).find(job)
    const open = found?.state === "present" ? found.member.open : undefined
    if (open !== undefined && !this.#isAbandoned(`${flowKeysOf(job).member} ${open.token} ${open.atMs}`)) {
      return { due: undefined, isOpen: true }
    }
    const key = found?.state === "present" ? findJob(state, job.queue, job.id) : undefined
    const place = key === undefined ? undefined : ByteKeys.toText(key)
    const followed = { queue: job.queue, id: job.id, ...(place !== undefined && { place }) }
    const step = { _tag: "Follow", jobs: [followed] } as const
    const isDue = wouldChange(this.#store, (keys) => new FlowRules(keys, timeMs).execute("", step))
    return { due: isDue ? followed : undefined, isOpen: open !== undefined }
  }

  /** Checks a job, and its descendants down to `levels` levels below it. */
  *#check(job: JobRef, levels: number, timeMs: number): Generator<Followed | undefined, void> {
    // Ignore errors, so that a damaged record of this flow doesn't stop the maintenance of the
    // others.
    const { due, isOpen = false } = Result.getOrUndefined(Result.try(() => this.#try(job, timeMs))) ?? {}
    // Keep checking a flow that is still being added. The program that adds it may die, and the
    // flow must then be removed.
    if (isOpen) this.checkLater(job, false)
    yield due
    if (levels === 0 || isOpen) return
    for (const { value } of keysBelow(this.#store, flowKeysOf(job).pending)) {
      const child = Result.try(() => ownerOf(flowKeysOf(decodeChild(value)).all))
      if (Result.isSuccess(child)) yield* this.#check(child.success, levels - 1, timeMs)
    }
  }

  /**
   * Yields the jobs that need a command. It also yields `undefined` after each piece of work that
   * found none, so that the caller can pause.
   */
  *round(timeMs: number): Generator<Followed | undefined, void> {
    this.#passedMs = Math.min(Math.max(0, timeMs - this.#lastMs), 2 * retryMs)
    this.#lastMs = timeMs
    this.#silentBefore = this.#silent
    this.#silent = new Map()
    yield* this.#readChanges()
    const toCheck = [...this.toCheck.values()].toSorted((a, b) => Number(b.isDeep) - Number(a.isDeep))
    this.toCheck.clear()
    for (const { isDeep, job } of toCheck) yield* this.#check(job, isDeep ? flowLevelsMax : 0, timeMs)
  }
}

export const maintainFlows = (store: LocalStore, leader: Leader): Effect.Effect<never> => {
  const maintainer = new Maintainer(store)
  const isDue = Latch.makeUnsafe(true)
  const follow = Effect.fnUntraced(function*(jobs: ReadonlyArray<Followed>, timeMs: number) {
    yield* propose(leader, { queue: "", timeMs, action: { _tag: "Flow", step: { _tag: "Follow", jobs } } })
    // Check these jobs again, because the command may have reached its limit of changes and skipped
    // some.
    for (const job of jobs) maintainer.checkLater(job, false)
    isDue.openUnsafe()
  })
  const round = Effect.gen(function*() {
    if (maintainer.toCheck.size === 0) yield* isDue.await
    else yield* Effect.timeoutOption(isDue.await, retryMs)
    // The latch opens while the server applies a batch of entries. Yield, so that the server
    // finishes the batch first.
    yield* Effect.yieldNow
    isDue.closeUnsafe()
    const timeMs = Math.max(0, Math.floor(yield* Clock.currentTimeMillis))
    const jobs: Array<Followed> = []
    let steps = 0
    for (const job of maintainer.round(timeMs)) {
      if (job !== undefined && jobs.push(job) === flowPartMax) yield* follow(jobs.splice(0), timeMs)
      else if (++steps % sliceSteps === 0) yield* Effect.yieldNow
    }
    if (jobs.length > 0) yield* follow(jobs, timeMs)
  })
  const listen = () =>
    store.changes.onChanged((isRestored) => {
      if (!hasFlows(store)) return void (maintainer.position = store.changes.endPosition)
      if (isRestored) maintainer.position = -1
      isDue.openUnsafe()
    })
  return Effect.acquireUseRelease(Effect.sync(listen), () => Effect.forever(round), (stop) => Effect.sync(stop))
}
