/**
 * Adds the jobs of a program, mostly with one write.
 *
 * A new job must wait behind all earlier ones, and wake an idle worker. The answer to each write
 * says what the next one needs to know for that. Others can add jobs and wake workers in between.
 * So the write checks that no job waits behind the new one, and that the worker is there. Otherwise
 * it changes nothing, and is repeated with what its answer says.
 */
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Order from "effect/Order"
import * as Random from "effect/Random"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import type * as KeyValueClient from "../../kv/Client.ts"
import { keysFrom, type QueueKeys } from "../../kv/jobs/QueueKeys.ts"
import * as Txn from "../../kv/Txn.ts"
import type { LeaderClock } from "../LeaderClock.ts"
import { isStoreFull } from "./QueueClaims.ts"
import { addition, look, needsWorker, type NewJob, type Present, type RequestError } from "./QueueOffers.ts"
import { hasGift, idleWorkers, tries } from "./QueueWakes.ts"

/** A transaction has room for so many jobs, and for the operations that wake workers. */
const jobsMax = 40
const customIdsMax = 12

/** Adds a job. Returns true if its id is new. */
interface Add extends Request.Request<boolean, RequestError> {
  readonly job: NewJob
}

const Add = Request.of<Add>()

/** Returns the conditions that no job waits where these will wait, or behind them. */
const areLast = (keys: QueueKeys, jobs: ReadonlyArray<NewJob>, revision: number): ReadonlyArray<Txn.Condition> => {
  const ranges = new Map<string, ReturnType<typeof keysFrom>>()
  for (const { delayMs, number, terms } of jobs) {
    if (delayMs !== undefined) continue
    const prefix = terms?.group === undefined ? keys.waiting : keys.waitingIn(terms.group.name)
    const range = keysFrom(prefix, revision, number, terms?.priority)
    if (!ranges.has(range.to)) ranges.set(range.to, range)
  }
  return [...ranges.values()].map((range) => Txn.version(range).is(0))
}

/** Orders idle workers at random, so that clients rarely choose the same. Busy ones come last. */
const inOrder = ({ items, ...page }: Txn.Page): Effect.Effect<Txn.Page> =>
  Effect.map(Random.shuffle(items), (some) => ({ ...page, items: Array.sortWith(some, hasGift, Order.Boolean) }))

/**
 * Returns the condition that the first idle worker still is, or that still nobody is idle.
 * Otherwise, a job would wake all workers. All writes that rely on the same answer have the same
 * condition, so that their jobs stay in order.
 */
const isStillIdle = (keys: QueueKeys, { items: [first] }: Txn.Page): Txn.Condition =>
  first === undefined ? Txn.version({ prefix: keys.idle }).is(0) : Txn.value(first.key).is(first.value)

/** Returns a function that adds jobs. Those of one moment share their writes. */
export const make = (client: KeyValueClient.Service, clock: LeaderClock, keys: QueueKeys) => {
  /** The idle workers and the revision in the latest answer. */
  let known: Present | undefined

  const write = Effect.fnUntraced(function*(
    jobs: ReadonlyArray<NewJob>,
    present: Present,
    conditions: ReadonlyArray<Txn.Condition>
  ) {
    const adding = yield* addition(clock, keys, jobs, present)
    const { results, revision, succeeded } = yield* client.txn(
      Txn.if(...conditions).then(idleWorkers(keys), adding).else(idleWorkers(keys))
    )
    known = { idle: yield* inOrder(results[0]), revision }
    return succeeded ? { areNew: results[1] } : { present: known }
  })

  /** Tries to add jobs with what is known. That can be old, and then this changes nothing. */
  const tryKnown = Effect.fnUntraced(function*(jobs: ReadonlyArray<NewJob>, { idle, revision }: Present) {
    // The first worker is among those that are tried, so that others need not be woken.
    const items = idle.items.slice(0, tries * jobs.filter(needsWorker).length)
    const conditions = [...areLast(keys, jobs, revision), isStillIdle(keys, idle)]
    return yield* write(jobs, { idle: { ...idle, items }, revision }, conditions)
  })

  const addAll = Effect.fnUntraced(function*(jobs: ReadonlyArray<NewJob>) {
    const first = known === undefined ? { present: yield* look(client, keys) } : yield* tryKnown(jobs, known)
    if (first.areNew !== undefined) return first.areNew
    // Jobs that were added since are as new as these, so the order among them does not matter.
    const second = yield* write(jobs, first.present, [])
    return second.areNew ?? []
  })

  const add = Effect.fnUntraced(function*(entries: ReadonlyArray<Request.Entry<Add>>): Effect.fn.Return<void> {
    const added = yield* Effect.exit(addAll(entries.map(({ request }) => request.job)))
    // Without the largest one, there can be room for the others.
    if (entries.length > 1 && Option.exists(Exit.findErrorOption(added), isStoreFull)) {
      return yield* Effect.forEach(entries, (entry) => add([entry]), { discard: true })
    }
    for (const [i, entry] of entries.entries()) entry.completeUnsafe(Exit.map(added, (areNew) => areNew[i] === true))
  })

  let underWay = 0
  const resolver = RequestResolver.make<Add>((entries) => {
    const room = entries.some(({ request }) => request.job.isCustomId) ? customIdsMax : jobsMax
    underWay++
    return Effect.forEach(Array.chunksOf(entries, room), add, { concurrency: "unbounded", discard: true }).pipe(
      Effect.ensuring(Effect.sync(() => void underWay--))
    )
  }).pipe(RequestResolver.setDelayEffect(Effect.suspend(() => underWay === 0 ? Effect.void : Effect.yieldNow)))
  return (job: NewJob) => Effect.request(Add({ job }), resolver)
}
