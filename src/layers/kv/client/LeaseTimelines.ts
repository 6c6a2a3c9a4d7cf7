/**
 * Sends each request for a lease together with the timeline in which the lease was granted. (A new
 * timeline begins when a cluster is restored or recovered.) A restored cluster can grant another
 * lease with the same id, and the client must neither renew that one nor attach keys to it.
 */
import * as Effect from "effect/Effect"
import type {
  BasicCommand,
  BasicQuery,
  StoreAnswer,
  StoreCommand,
  StoreQuery,
  StoreResult
} from "../full-path/Messages.ts"
import type { Operation } from "../full-path/Operations.ts"

type Grant = Extract<BasicCommand, { readonly _tag: "GrantLease" }>
type Write = Extract<BasicCommand, { readonly _tag: "Write" | "WriteAsEtcd" }>
type Revoke = Extract<BasicCommand, { readonly _tag: "RevokeLease" }>
type KeepAlive = Extract<BasicQuery, { readonly _tag: "KeepAlive" }>
type KeptAlive = Extract<StoreAnswer, { readonly _tag: "KeptAlive" }>

/**
 * The maximum number of leases for which a client remembers the timeline. Requests for any other
 * lease carry no timeline, and the cluster then uses the revision at which the lease was granted to
 * decide whether it is still valid.
 */
const leasesMax = 1_000_000

export interface LeaseTimelines<E1, E2> {
  readonly grant: (command: Grant) => Effect.Effect<StoreResult, E1 | E2>
  readonly write: (command: Write) => Effect.Effect<StoreResult, E1>
  readonly revoke: (command: Revoke) => Effect.Effect<StoreResult, E1>
  readonly keepAlive: (query: KeepAlive) => Effect.Effect<StoreAnswer, E2>
}

/** Returns the leases to which an operation attaches keys. */
const leasesIn = (operation: Operation): ReadonlyArray<number> => {
  if (operation._tag === "Put") return operation.lease === undefined ? [] : [operation.lease]
  return operation._tag === "Txn" ? [...operation.then, ...operation.else].flatMap(leasesIn) : []
}

interface KnownLease {
  readonly lease: number
  readonly timeline: string
}

/**
 * Returns one of the leases to which an operation attaches keys, among those whose timeline is
 * known. Prefers a lease from a timeline before `latest`, because such a lease has ended, and the
 * write must then be refused.
 */
const leaseOf = (
  operation: Operation,
  timelines: ReadonlyMap<number, string>,
  latest: string | undefined
): KnownLease | undefined => {
  if (timelines.size === 0) return undefined
  const leases = leasesIn(operation).flatMap((lease) => {
    const timeline = timelines.get(lease)
    return timeline === undefined ? [] : [{ lease, timeline }]
  })
  return leases.find(({ timeline }) => timeline !== latest) ?? leases[0]
}

/**
 * Sends a write that attaches keys to a lease. Returns `LeaseNotFound` if the lease's timeline is
 * over, because the lease has then ended too.
 */
const writeFor = <E>(
  { lease, timeline }: KnownLease,
  command: Write,
  propose: (command: StoreCommand) => Effect.Effect<StoreResult, E>
): Effect.Effect<StoreResult, E> => {
  const ended: StoreResult = { _tag: "LeaseNotFound", lease }
  return Effect.map(
    propose({ _tag: "InTimeline", timeline, command }),
    (result) => result._tag === "Timeline" ? ended : result
  )
}

/**
 * Wraps `propose` and `read` so that requests for leases carry their timeline. `present` returns
 * the id of the cluster's present timeline, if there is one.
 */
export const make = <E1, E2>(
  propose: (command: StoreCommand) => Effect.Effect<StoreResult, E1>,
  read: (query: StoreQuery) => Effect.Effect<StoreAnswer, E2>,
  present: Effect.Effect<string | undefined, E2>
): LeaseTimelines<E1, E2> => {
  const timelines = new Map<number, string>()
  let latest: string | undefined

  const note = (lease: number, timeline: string): void => {
    if (timelines.size >= leasesMax) timelines.clear()
    timelines.set(lease, timeline)
  }

  /** Renews leases that were granted in the same timeline. */
  const renew = (query: KeepAlive, timeline: string | undefined): Effect.Effect<StoreAnswer, E2> =>
    timeline === undefined
      ? read(query)
      : Effect.map(read({ _tag: "InTimeline", timeline, query }), (answer) =>
        // The cluster answers `Timeline` if it is in another timeline now. These leases have then
        // ended.
        answer._tag === "Timeline" ? { _tag: "KeptAlive", leases: query.leases.map(ended), driftPercent: 0 } : answer)

  return {
    grant: Effect.fnUntraced(function*(command) {
      latest ??= yield* present
      while (latest !== undefined) {
        const timeline: string = latest
        const result = yield* propose({ _tag: "InTimeline", timeline, command })
        if (result._tag === "Granted") note(result.lease, timeline)
        if (result._tag !== "Timeline") return result
        latest = result.timeline?.id
      }
      return yield* propose(command)
    }),
    write: (command) => {
      const lease = leaseOf(command.operation, timelines, latest)
      return lease === undefined ? propose(command) : writeFor(lease, command, propose)
    },
    revoke: Effect.fnUntraced(function*(command) {
      const timeline = timelines.get(command.lease)
      timelines.delete(command.lease)
      if (timeline === undefined) return yield* propose(command)
      const result = yield* propose({ _tag: "InTimeline", timeline, command })
      // The timeline has changed. A lease that was granted before the present timeline began may
      // have been restored from the backup, so revoke it there. A new lease with the same id has a
      // later grant revision, and is not affected.
      const isOlder = result._tag === "Timeline" &&
        (command.grantRevision ?? Infinity) < (result.timeline?.revision ?? 0)
      if (isOlder) return yield* propose(command)
      return result._tag === "Timeline" ? { _tag: "LeaseNotFound", lease: command.lease } : result
    }),
    keepAlive: (query) => {
      const groups = byTimeline(query.leases, timelines)
      const answered = groups.size <= 1
        ? renew(query, timelines.get(query.leases[0] ?? 0))
        : Effect.map(
          Effect.forEach(groups, ([timeline, leases]) => renew({ ...query, leases }, timeline)),
          (answers) => merged(query, answers)
        )
      return Effect.tap(answered, (answer) => Effect.sync(() => forgetEnded(answer, timelines)))
    }
  }
}

/** Groups leases by the timeline in which they were granted. */
const byTimeline = (leases: ReadonlyArray<number>, timelines: ReadonlyMap<number, string>) => {
  const groups = new Map<string | undefined, Array<number>>()
  for (const lease of leases) {
    const timeline = timelines.get(lease)
    const group = groups.get(timeline)
    if (group === undefined) groups.set(timeline, [lease])
    else group.push(lease)
  }
  return groups
}

const forgetEnded = (answer: StoreAnswer, timelines: Map<number, string>): void => {
  if (answer._tag !== "KeptAlive") return
  for (const { lease, ttlMs } of answer.leases) if (ttlMs === 0) timelines.delete(lease)
}

const ended = (lease: number) => ({ lease, ttlMs: 0 })

/** Combines the answers for each timeline into one answer to the original keep-alive. */
const merged = ({ leases }: KeepAlive, answers: ReadonlyArray<StoreAnswer>): StoreAnswer => {
  const other = answers.find(({ _tag }) => _tag !== "KeptAlive")
  if (other !== undefined) return other
  const kept = answers.filter((answer): answer is KeptAlive => answer._tag === "KeptAlive")
  const renewed = new Map(kept.flatMap((answer) => answer.leases.map(({ lease, ttlMs }) => [lease, ttlMs] as const)))
  const times = kept.flatMap(({ timeMs }) => timeMs ?? [])
  return {
    _tag: "KeptAlive",
    leases: leases.map((lease) => ({ lease, ttlMs: renewed.get(lease) ?? 0 })),
    driftPercent: Math.max(...kept.map(({ driftPercent }) => driftPercent)),
    ...(times.length === 0 ? {} : { timeMs: Math.max(...times) })
  }
}
