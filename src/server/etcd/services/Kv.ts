/** The service `KV` of the etcd v3 protocol: reads, writes and transactions. */
import * as Effect from "effect/Effect"
import * as StoreAccess from "../../../layers/kv/client/StoreAccess.ts"
import { mayWrite, type Operation, type OperationResult } from "../../../layers/kv/full-path/Operations.ts"
import { etcdProblem, needsEtcdRules } from "../../../layers/kv/machine/Validation.ts"
import { valueBytesMax } from "../../../layers/kv/model/Limits.ts"
import type { Call, Header } from "../Call.ts"
import * as Errors from "../Errors.ts"
import { EtcdError } from "../Errors.ts"
import * as Messages from "../Messages.ts"
import { type Method, somewhere, unary } from "../Method.ts"
import * as DuplicateKeys from "./DuplicateKeys.ts"
import * as Operations from "./Operations.ts"
import * as RangePages from "./RangePages.ts"

/**
 * Runs a function that validates or converts a request. An `EtcdError` that it throws becomes a
 * failure, and any other exception a defect.
 */
const checked = <A>(run: () => A): Effect.Effect<A, EtcdError> =>
  Effect.suspend(() => {
    try {
      return Effect.succeed(run())
    } catch (error) {
      return error instanceof EtcdError ? Effect.fail(error) : Effect.die(error)
    }
  })

type Result<Tag> = Extract<OperationResult, { readonly _tag: Tag }>

type Done = Effect.Effect<{ readonly revision: number; readonly result: OperationResult }, EtcdError>

const expecting = <Tag extends OperationResult["_tag"]>(
  done: Done,
  expected: Tag
): Effect.Effect<{ readonly revision: number; readonly result: Result<Tag> }, EtcdError> => {
  const isExpected = (result: OperationResult): result is Result<Tag> => result._tag === expected
  return Effect.flatMap(
    done,
    ({ result, revision }) =>
      isExpected(result)
        ? Effect.succeed({ result, revision })
        : Effect.die(new Error(`the store answered ${result._tag} instead of ${expected}`))
  )
}

/** Runs an operation, whose result has the tag `expected`. */
export const run = <Tag extends OperationResult["_tag"]>(
  { mayRead, store }: Call,
  operation: Operation,
  expected: Tag
): Effect.Effect<{ readonly revision: number; readonly result: Result<Tag> }, EtcdError> => {
  if (operation._tag === "Get" && !mayRead(operation.keys)) return Effect.fail(Errors.permissionDenied())
  const done = mayWrite(operation)
    ? store.write({ _tag: "Write", operation }, ["Done"])
    : store.read({ _tag: "Run", operation }, ["Done"])
  return expecting(Effect.mapError(done, Errors.from), expected)
}

/**
 * Runs a transaction under etcd's rules where they differ from the store's. For example, etcd's
 * nested conditions see the state before the transaction, whereas the store's see its earlier
 * operations.
 */
const runAsEtcd = ({ client, store }: Call, operation: Operation): Done => {
  const done = mayWrite(operation)
    ? store.write({ _tag: "WriteAsEtcd", operation }, ["Done"])
    : StoreAccess.direct(client).read({ _tag: "RunAsEtcd", operation }, ["Done"])
  return Effect.mapError(done, Errors.from)
}

/**
 * Handles a request at `emptyRevision`, the revision that an empty store reports to etcd clients.
 * The store keeps no data for that revision. Fails if any history is compacted, and otherwise
 * returns a header. With `isOwn`, this server answers instead of the leader.
 */
const atEmpty = (call: Call, isOwn = false): Effect.Effect<{ readonly header: Header }, EtcdError> =>
  Effect.flatMap(
    isOwn
      ? Effect.andThen(call.caughtUp, call.described)
      : Effect.mapError(call.store.read({ _tag: "Describe" }, ["Description"]), Errors.from),
    ({ compactedRevision, revision }) =>
      compactedRevision > 0 ? Effect.fail(Errors.compacted()) : Effect.succeed({ header: call.header(revision) })
  )

const range = unary({
  path: "/etcdserverpb.KV/Range",
  routes: ["/v3/kv/range"],
  request: Messages.RangeRequest,
  response: Messages.RangeResponse,
  long: "kvs",
  needs: somewhere("read")
}, (request, call) =>
  Effect.gen(function*() {
    const operation = yield* checked(() => Operations.toGet(request))
    if (!call.mayRead(Operations.keysOf(request))) return yield* Errors.permissionDenied()
    if (request.revision === Operations.emptyRevision) yield* atEmpty(call, request.serializable)
    const { result, revision } = yield* RangePages.get(call, operation, request.serializable)
    return Operations.fromGot(result, call.header(revision))
  }))

/** Returns true if a put only sets a value. */
const isPlain = ({ ignoreLease, ignoreValue, key, lease, prevKv }: Messages.PutRequest): boolean =>
  !ignoreLease && !ignoreValue && !prevKv && lease === 0n && key.length > 0

/**
 * Corrects the error of a put if neither its key nor its lease exists. The store reports the
 * missing key, but etcd reports the missing lease, except in a transaction.
 */
const preferLease =
  ({ store }: Call, { lease }: Messages.PutRequest) => ({ message }: EtcdError): Effect.Effect<unknown, EtcdError> =>
    lease > 0n && message === Errors.keyNotFound().message
      ? Effect.mapError(
        store.read({ _tag: "Leases", lease: Number(lease) }, ["Leases"]),
        (error) => error._tag === "LeaseNotFound" ? Errors.leaseNotFound() : Errors.keyNotFound()
      )
      : Effect.void

const put = unary({
  path: "/etcdserverpb.KV/Put",
  routes: ["/v3/kv/put"],
  request: Messages.PutRequest,
  response: Messages.PutResponse,
  needs: somewhere("write")
}, (request, call) => {
  if (request.value.length > valueBytesMax) return Effect.fail(Errors.requestTooLarge())
  if (isPlain(request)) {
    return Effect.mapBoth(call.store.set(request.key, request.value), {
      onFailure: Errors.from,
      onSuccess: ({ revision }) => ({ header: call.header(revision) })
    })
  }
  return Effect.gen(function*() {
    const operation = yield* checked(() => Operations.toPut(request))
    const { result, revision } = yield* Effect.tapError(run(call, operation, "Wrote"), preferLease(call, request))
    return Operations.fromWrote(result, call.header(revision))
  })
})

const deleteRange = unary({
  path: "/etcdserverpb.KV/DeleteRange",
  routes: ["/v3/kv/deleterange"],
  request: Messages.DeleteRangeRequest,
  response: Messages.DeleteRangeResponse,
  needs: somewhere("write")
}, (request, call) =>
  Effect.gen(function*() {
    const operation = yield* checked(() => Operations.toDelete(request))
    const { result, revision } = yield* run(call, operation, "Deleted")
    return Operations.fromDeleted(result, call.header(revision))
  }))

const txn = unary({
  path: "/etcdserverpb.KV/Txn",
  routes: ["/v3/kv/txn"],
  request: Messages.TxnRequest,
  response: Messages.TxnResponse,
  needs: somewhere("read")
}, (request, call) =>
  Effect.gen(function*() {
    const operation = yield* checked(() => {
      const txn = Operations.toTxn(request)
      // Check the size first, because it limits the work of the search for duplicate keys.
      const problem = etcdProblem(txn)
      if (problem !== undefined) throw Errors.from(StoreAccess.malformed(problem))
      DuplicateKeys.check(txn.then)
      DuplicateKeys.check(txn.else)
      return txn
    })
    if (mayWrite(operation)) yield* call.require(somewhere("write"))
    const { result, revision } = yield* needsEtcdRules(operation)
      ? expecting(runAsEtcd(call, operation), "Ran")
      : run(call, operation, "Ran")
    return Operations.fromRan(result, call.header(revision))
  }))

const compact = unary(
  {
    path: "/etcdserverpb.KV/Compact",
    routes: ["/v3/kv/compaction"],
    request: Messages.CompactionRequest,
    response: Messages.CompactionResponse,
    needs: "write"
  },
  ({ revision }, call) => {
    if (revision === 0n || revision === Operations.emptyRevision) return atEmpty(call)
    return call.store.write({ _tag: "Compact", revision: Operations.toNumber(revision) }, ["CompactedTo"]).pipe(
      Effect.mapError(Errors.from),
      Effect.andThen(call.revision),
      Effect.map((last) => ({ header: call.header(last) }))
    )
  }
)

export const methods: ReadonlyArray<Method> = [range, put, deleteRange, txn, compact]
