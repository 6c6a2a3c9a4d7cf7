/**
 * Executes the commands of queues in the client, while the servers are too old to execute them. It
 * runs the same rules as a server would, on keys that it has read. It then sends the changes as a
 * transaction that applies only if these keys are still the same.
 */
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../../../layers/kv/KeyValueClient.ts"
import { firstLevel } from "../../../../support/Features.ts"
import { namesBelow } from "../../../coordination/NameListing.ts"
import type { Action, DispatchedJob, JobCommand } from "../../model/JobCommands.ts"
import { encodeResult } from "../../model/JobResults.ts"
import { fallbackJobsMax } from "../../model/Limits.ts"
import { fits, type QueueKeys, splitKey } from "../../model/QueueKeys.ts"
import type { Keys, Stored } from "../../model/rules/JobMoves.ts"
import { Rules } from "../../model/rules/JobRules.ts"

/** A worker sends at most this many transactions to claim jobs before it starts running them. */
const claimsMax = 8

type Page = Txn.Page & { readonly revision: number }

/**
 * One run of the queue's rules on the keys read so far. If the rules ask for another key, that key
 * counts as missing and is noted in `unread`. The caller then reads the key and runs the rules
 * again.
 */
class Trial implements Keys {
  readonly revision: number
  readonly level = firstLevel.queueCommands - 1
  readonly #pages: ReadonlyMap<string, Page>
  /** The reads that are missing: `=KEY` for one key, and `<PREFIX` for a range. */
  readonly unread = new Set<string>()
  readonly conditions = new Map<string, Txn.Condition>()
  readonly changes = new Map<string, Stored | undefined>()
  /** Unlike `changes`, this also has the keys that the rules have put again afterwards. */
  readonly deleted = new Set<string>()

  constructor(pages: ReadonlyMap<string, Page>) {
    this.#pages = pages
    this.revision = Math.max(0, ...[...pages.values()].map(({ revision }) => revision)) + 1
  }

  #read(name: string): Page | undefined {
    if (!this.#pages.has(name)) this.unread.add(name)
    return this.#pages.get(name)
  }

  #rely(key: string, entry: KeyValueClient.Entry | undefined): void {
    this.conditions.set(key, Txn.revision(key).is(entry?.revision ?? 0))
  }

  readonly get = (key: string): Stored | undefined => {
    if (this.changes.has(key)) return this.changes.get(key)
    const [entry] = this.#read(`=${key}`)?.items ?? []
    this.#rely(key, entry)
    return entry
  }

  readonly first = (prefix: string, count: number): ReadonlyArray<Stored> => {
    if (count <= 0) return []
    const stored = this.#read(`<${prefix}`)?.items.filter(({ key }) => !this.changes.has(key)).slice(0, count) ?? []
    for (const entry of stored) this.#rely(entry.key, entry)
    const added = [...this.changes.values()].flatMap((one) => one?.key.startsWith(prefix) === true ? [one] : [])
    return [...stored, ...added].toSorted((a, b) => a.key < b.key ? -1 : 1).slice(0, count)
  }

  /**
   * Counts the keys below a prefix, without those that this run has added. That is safe, because
   * the rules count before they add.
   */
  readonly count = (prefix: string): number => {
    const { count = 0, items = [], revision = 0 } = this.#read(`<${prefix}`) ?? {}
    this.conditions.set(prefix, Txn.createRevision({ prefix }).isBelow(revision + 1))
    return count - items.filter(({ key }) => this.changes.has(key) && this.changes.get(key) === undefined).length
  }

  readonly put = (key: string, value: string | Uint8Array): void => {
    const bytes = typeof value === "string" ? new TextEncoder().encode(value) : value
    const { revision } = this
    if (fits(key)) this.changes.set(key, { key, value: bytes, revision, createRevision: revision, lease: 0 })
  }

  readonly delete = (key: string): void => {
    this.changes.set(key, undefined)
    this.deleted.add(key)
  }
}

/**
 * Returns the deletions of the keys that newer servers keep beside a job's log (`LogRules.ts`). The
 * servers may have been upgraded by now. They find these keys only through the log, and would add
 * the errors of a later job with the same id to those that stay behind.
 */
const deletionsWithLogs = (trial: Trial, keys: QueueKeys): ReadonlyArray<Txn.Operation<unknown>> =>
  [...trial.deleted].filter((key) => key.startsWith(keys.logs)).flatMap((log) => {
    const id = log.slice(keys.logs.length)
    const deletions: Array<Txn.Operation<unknown>> = [Txn.delete(keys.errorsOf(id)), Txn.delete(keys.stuck + id)]
    // The log may belong to an earlier job with this id. Keep the steps of a job that goes on.
    const goesOn = (trial.get(keys.job(id))?.createRevision ?? Infinity) < trial.revision
    if (!goesOn && fits(keys.stepsOf(id))) deletions.push(Txn.delete({ prefix: keys.stepsOf(id) }))
    return deletions
  })

const executePart = Effect.fnUntraced(
  function*(store: KeyValueClient.Service, keys: QueueKeys, command: JobCommand, part: number) {
    const pages = new Map<string, Page>()
    const read = (name: string) =>
      Effect.map(
        store.range(name.startsWith("=") ? { key: name.slice(1) } : { prefix: name.slice(1) }, {
          limit: 2 * fallbackJobsMax
        }),
        (page) => pages.set(name, page)
      )
    for (let claims = 0;;) {
      const trial = new Trial(pages)
      const rules = new Rules(trial, command, fallbackJobsMax)
      // One action can become several transactions, or parts. Give each part its own range of
      // positions, so that jobs that go back into the queue keep their order.
      rules.moves.next = part * fallbackJobsMax
      const flags = encodeResult(command.action, rules.execute(command.action))
      // Read at least one key, because the revision of that read decides a new job's place in the
      // queue.
      if (pages.size === 0) trial.unread.add(`=${keys.paused}`)
      if (trial.unread.size > 0) {
        yield* Effect.forEach(trial.unread, read, { concurrency: "unbounded", discard: true })
        continue
      }
      if (trial.changes.size === 0) return flags
      const changes = [...trial.changes].map(([key, one]) =>
        one === undefined ? Txn.delete(key) : Txn.put(key, one.value)
      )
      const wakes = rules.moves.waiting === 0 ? [] : [Txn.delete({ prefix: keys.idle })]
      const operations = [...changes, ...deletionsWithLogs(trial, keys), ...wakes]
      const { succeeded } = yield* store.txn(Txn.if(...trial.conditions.values()).then(...operations))
      // Repeat if one transaction may not have moved all jobs that are due, or that the worker
      // wants.
      const { action } = command
      const isClaimCut = action._tag === "Work" && action.capacity > 0 && changes.length >= 2 * fallbackJobsMax
      if (succeeded && action._tag !== "Keep" && !(isClaimCut && ++claims < claimsMax)) return flags
      pages.clear()
    }
  }
)

/**
 * Splits an action into parts that each fit into a transaction. A worker's reports of ended
 * attempts are kept apart from its claims of new jobs, because a claim can conflict with those of
 * other workers and would make the whole transaction fail.
 */
const split = (action: Action): ReadonlyArray<Action> => {
  switch (action._tag) {
    case "Add":
      return Array.chunksOf(action.jobs, fallbackJobsMax).map((jobs) => ({ _tag: "Add", jobs }))
    case "Log":
      return [action]
    case "Keep":
      return [[], ...Array.chunksOf(action.keys, fallbackJobsMax)].map((keys) => ({ _tag: "Keep", keys }))
    case "Work": {
      const claim = { ...action, ends: [], canReceive: false }
      const ending = (ends: typeof action.ends): Action => ({ ...claim, ends, capacity: 0, ahead: 0 })
      return [...Array.chunksOf(action.ends, fallbackJobsMax).map(ending), claim]
    }
    default:
      // Only servers can execute the other actions. The empty result tells the caller so.
      return []
  }
}

export const execute = (store: KeyValueClient.Service, keys: QueueKeys, command: JobCommand) =>
  Effect.map(
    Effect.forEach(split(command.action), (action, i) => executePart(store, keys, { ...command, action }, i)),
    (flags): ReadonlyArray<boolean> => flags.flat()
  )

/**
 * Returns the keys that a polling worker passes to `Keep` commands, which do the upkeep that a
 * newer leader does by itself. These are the keys of running jobs, of jobs whose turn in their
 * group has come (`turns`), of logs, and of groups with waiting jobs.
 */
export const keysToCheck = (store: KeyValueClient.Service, keys: QueueKeys) =>
  Stream.fromIterable([keys.running, keys.turns, keys.logs]).pipe(
    Stream.flatMap((prefix) => Stream.map(store.scan({ prefix }, { keysOnly: true }), ({ key }) => key)),
    Stream.concat(Stream.map(namesBelow(store, keys.waitingInGroups), keys.waitingIn))
  )

/**
 * Sorts claimed jobs into the order in which they waited. For jobs that were claimed in the same
 * revision, it reads that order from the store's history.
 */
export const inOrder = (store: KeyValueClient.Service, { waiting }: QueueKeys, jobs: ReadonlyArray<DispatchedJob>) => {
  const sort = Effect.fnUntraced(
    function*(some: Array.NonEmptyArray<DispatchedJob>): Effect.fn.Return<ReadonlyArray<DispatchedJob>> {
      if (some.length === 1) return some
      const before = store.range({ prefix: waiting }, { revision: some[0].revision - 1, keysOnly: true, limit: 128 })
      const { items } = yield* Effect.orElseSucceed(before, () => ({ items: [] }))
      const ids = items.map(({ key }) => splitKey(waiting, key).id)
      return some.toSorted((a, b) => ids.indexOf(a.id) - ids.indexOf(b.id))
    }
  )
  const groups = Object.values(Array.groupBy(jobs, ({ revision }) => String(revision)))
  const sorted = Effect.forEach(groups.toSorted(([a], [b]) => a.revision - b.revision), sort, { concurrency: 16 })
  return Effect.map(sorted, (lists): ReadonlyArray<DispatchedJob> => lists.flat())
}
