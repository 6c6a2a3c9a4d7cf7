/**
 * The queue of callers that wait for a lock or an election. Each caller has a key `NAME/LEASE`,
 * with the lease id in hexadecimal digits. The caller with the oldest key is the owner: it holds
 * the lock, or leads the election. The package `concurrency` of etcd's Go client uses the same
 * keys, so programs with that package wait in the same queue.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import { type KeyRange, withPrefix } from "../../../layers/kv/client/KeyRange.ts"
import * as Watch from "../../../layers/kv/client/Watch.ts"
import type { Compare, Keys, KeyValue, Operation } from "../../../layers/kv/full-path/Operations.ts"
import type { Call } from "../Call.ts"
import * as Errors from "../Errors.ts"
import { codes, EtcdError } from "../Errors.ts"
import { lockLeaseMs } from "../Limits.ts"
import { run } from "./Kv.ts"

const encoder = new TextEncoder()

const withSuffix = (name: Uint8Array, suffix: string): Uint8Array =>
  new Uint8Array([...name, ...encoder.encode(suffix)])

const allKeys = (name: Uint8Array): Keys => withPrefix(withSuffix(name, "/"))

/**
 * Converts an error for the lock and election services, where etcd uses the code `unknown`. The
 * code `unavailable` is kept, because it makes clients retry.
 */
export const toError = ({ code, message }: EtcdError): EtcdError =>
  new EtcdError({ code: code === codes.unavailable ? code : codes.unknown, message })

export const denied = (): EtcdError => toError(Errors.permissionDenied())

export const unknown = (message: string) => (): EtcdError => new EtcdError({ code: codes.unknown, message })

const sessionExpired = unknown("mutex: session is expired")

/** The place of a caller in the queue. */
export interface Place {
  readonly key: Uint8Array
  readonly lease: number
  readonly createRevision: number
}

type Owned = Pick<Place, "key" | "createRevision">

interface Request {
  readonly name: Uint8Array
  readonly lease: number
  readonly value?: Uint8Array
}

const noValue = new Uint8Array(0)

/**
 * Returns the transaction condition that a key has not been deleted or created anew, and so still
 * belongs to the same caller.
 */
export const isStill = ({ createRevision: revision, key }: Owned): Compare => ({
  keys: { from: key },
  is: "=",
  to: { _tag: "CreateRevision", revision }
})

/** Reads the owner's key. */
const getOwner = (name: Uint8Array): Operation => ({
  _tag: "Get",
  keys: allKeys(name),
  sortBy: "createRevision",
  limit: 1
})

export const owner = (
  call: Call,
  name: Uint8Array
): Effect.Effect<{ readonly item: KeyValue | undefined; readonly revision: number }, EtcdError> =>
  Effect.map(run(call, getOwner(name), "Got"), ({ result, revision }) => ({ item: result.items[0], revision }))

interface Entered {
  readonly place: Place
  /** The revision at which this call has written the key. */
  readonly touched: number
  readonly isOwner: boolean
  /** True if an earlier call with the same lease already had this place in the queue. */
  readonly isKnown: boolean
}

/**
 * Takes a place in the queue. If an earlier call with the same lease already has a place, this call
 * shares it and writes the key again. That write keeps the earlier call from deleting the shared
 * key if it is cancelled (see `touched` in `leave`). If the request has no value, an existing key
 * keeps its value.
 */
const enter = (call: Call, { lease, name, value }: Request): Effect.Effect<Entered, EtcdError> => {
  const key = withSuffix(name, `/${lease.toString(16)}`)
  const read: ReadonlyArray<Operation> = [{ _tag: "Get", keys: { from: key } }, getOwner(name)]
  const operation: Operation = {
    _tag: "Txn",
    compare: [isStill({ key, createRevision: 0 })],
    then: [{ _tag: "Put", key, value: value ?? noValue, lease }, ...read],
    else: [{ _tag: "Put", key, lease, ...(value === undefined ? {} : { value }) }, ...read]
  }
  return Effect.flatMap(run(call, operation, "Ran"), ({ result: { results, succeeded }, revision }) => {
    const [own, first] = results.flatMap((one) => one._tag === "Got" ? one.items : [])
    if (own === undefined) return Effect.die(new Error("the store returned no key"))
    const { createRevision } = own
    const isOwner = createRevision === first?.createRevision
    return Effect.succeed({ place: { key, lease, createRevision }, touched: revision, isOwner, isKnown: !succeeded })
  })
}

/**
 * Deletes the caller's key, which leaves the queue or releases the lock or leadership. With
 * `touched`, it does so only if nobody has written the key since that revision. Returns the
 * revision.
 */
export const leave = (call: Call, place: Owned, touched?: number): Effect.Effect<number, EtcdError> => {
  const keys = { from: place.key }
  const isUntouched: ReadonlyArray<Compare> = touched === undefined
    ? []
    : [{ keys, is: "=", to: { _tag: "Revision", revision: touched } }]
  return Effect.map(
    run(
      call,
      { _tag: "Txn", compare: [isStill(place), ...isUntouched], then: [{ _tag: "Delete", keys }], else: [] },
      "Ran"
    ),
    ({ revision }) => revision
  )
}

/**
 * Waits for the next change of `keys` after `revision`. Also returns if the changes after
 * `revision` have been compacted. The keys may then be unchanged, so the caller must read them
 * again.
 */
export const changed = (
  call: Call,
  keys: KeyRange,
  revision: number,
  only: "put" | "delete"
): Effect.Effect<void, EtcdError> =>
  Watch.revisions(call.client, keys, { from: revision + 1, only, atLeader: true }).pipe(
    Stream.filter(({ changes }) => changes.length > 0),
    Stream.take(1),
    Stream.runDrain,
    Effect.catchTag("Compacted", () => Effect.void),
    Effect.mapError(Errors.from)
  )

/** Waits until there is an owner, and returns it. */
export const nextOwner = Effect.fnUntraced(function*(call: Call, name: Uint8Array) {
  for (;;) {
    const { item, revision } = yield* owner(call, name)
    if (item !== undefined) return { item, revision }
    yield* changed(call, { prefix: withSuffix(name, "/") }, revision, "put")
  }
})

/**
 * Waits until no older key is ahead in the queue, which makes the caller the owner. Returns a
 * revision at which it is the owner.
 */
const becomeOwner = Effect.fnUntraced(function*(call: Call, { name }: Request, { place, touched }: Entered) {
  const { createRevision, key, lease } = place
  const getOlder: Operation = {
    _tag: "Get",
    keys: allKeys(name),
    maxCreateRevision: createRevision - 1,
    sortBy: "createRevision",
    descending: true,
    limit: 1,
    keysOnly: true
  }
  const getOwn: Operation = { _tag: "Get", keys: { from: key }, keysOnly: true }
  const next: Operation = { _tag: "Txn", compare: [isStill(place)], then: [getOlder, getOwn], else: [] }
  for (;;) {
    const { result: { results, succeeded }, revision } = yield* run(call, next, "Ran")
    if (!succeeded) return yield* sessionExpired()
    const [older, own] = results.map((found) => found._tag === "Got" ? found.items[0] : undefined)
    if (older !== undefined) {
      yield* changed(call, { key: older.key }, revision, "delete")
      continue
    }
    if (own?.revision === touched) return revision
    // A later call with the same lease shares this place, and has written the key last. If that
    // call were cancelled, it would delete the key and so release the lock (see `leave`). Writing
    // the key again prevents that.
    const touch: Operation = { _tag: "Txn", compare: [isStill(place)], then: [{ _tag: "Put", key, lease }], else: [] }
    const kept = yield* run(call, touch, "Ran")
    return kept.result.succeeded ? kept.revision : yield* sessionExpired()
  }
})

const grant = ({ store }: Call): Effect.Effect<number, EtcdError> =>
  Effect.mapError(
    Effect.map(store.write({ _tag: "GrantLease", ttlMs: lockLeaseMs }, ["Granted"]), ({ lease }) => lease),
    Errors.from
  )

const renewing = ({ store }: Call, lease: number): Effect.Effect<never> =>
  Effect.forever(
    Effect.andThen(
      Effect.sleep(lockLeaseMs / 3),
      Effect.ignore(store.read({ _tag: "KeepAlive", leases: [lease] }, ["KeptAlive", "NotLeading"]))
    )
  )

/**
 * Runs `use` with the lease of a request. A caller without a lease gets a new one, which is renewed
 * during `use`, and revoked if `use` fails.
 */
export const withLease = <A>(
  call: Call,
  lease: bigint,
  use: (lease: number) => Effect.Effect<A, EtcdError>
): Effect.Effect<A, EtcdError> => {
  if (lease < 0n || lease > Number.MAX_SAFE_INTEGER) return Effect.fail(Errors.leaseNotFound())
  if (lease !== 0n) return use(Number(lease))
  return Effect.acquireUseRelease(
    grant(call),
    (granted) => Effect.raceFirst(use(granted), renewing(call, granted)),
    (granted, exit) =>
      Exit.isSuccess(exit)
        ? Effect.void
        : Effect.ignore(call.store.write({ _tag: "RevokeLease", lease: granted }, ["Revoked"]))
  )
}

/**
 * Waits until the caller owns `name`. A caller that fails or disconnects leaves the queue, unless
 * another call with its lease needs the place.
 */
export const acquire = (
  call: Call,
  request: Omit<Request, "lease"> & { readonly lease: bigint }
): Effect.Effect<{ readonly place: Place; readonly revision: number }, EtcdError> =>
  call.places.hold(withLease(call, request.lease, (lease) => {
    const own = { ...request, lease }
    return Effect.acquireUseRelease(
      enter(call, own),
      (entered) =>
        Effect.map(
          entered.isOwner ? Effect.succeed(entered.touched) : becomeOwner(call, own, entered),
          (revision) => ({ place: entered.place, revision })
        ),
      ({ isKnown, isOwner, place, touched }, exit) =>
        Exit.isSuccess(exit) || (isKnown && isOwner) ? Effect.void : Effect.ignore(leave(call, place, touched))
    )
  }))
