/**
 * Puts, gets, deletes and lists of text keys, which all versions of the store know. Leases and
 * earlier revisions need the newer operations.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as KnownOptions from "../../../services/KnownOptions.ts"
import type { RaftClient } from "../../../services/RaftClient.ts"
import * as Arguments from "../Arguments.ts"
import * as Limits from "../model/Limits.ts"
import * as Protocol from "../v1/Protocol.ts"
import { range, write } from "./Ranges.ts"
import { readable } from "./ReadableValue.ts"
import type { GetOptions, PutOptions, Service } from "./Service.ts"
import { malformed, refuseIf, type StoreAccess } from "./StoreAccess.ts"
import { RevisionMismatch } from "./StoreErrors.ts"
import * as Txn from "./Txn.ts"

const putNames: KnownOptions.Names<PutOptions> = { ...Arguments.conditionNames, lease: true }

const getNames: KnownOptions.Names<GetOptions> = { ...Arguments.readingNames, revision: true }

/** Returns the problem with the arguments of a put, if there is one. */
export const putProblem = (key: unknown, value: unknown, options: PutOptions): string | undefined =>
  Arguments.key(key) ?? Arguments.value(value) ?? Arguments.condition(options)
    ?? KnownOptions.problem(options, putNames, "put")

/** Returns the problem with the arguments of a delete, if there is one. */
export const deleteProblem = (key: unknown, condition: Arguments.Condition): string | undefined =>
  Arguments.key(key) ?? Arguments.condition(condition)
    ?? KnownOptions.problem(condition, Arguments.conditionNames, "delete")

const getProblem = (key: unknown, options: GetOptions): string | undefined =>
  Arguments.key(key) ?? Arguments.reading(options) ?? KnownOptions.problem(options, getNames, "get")

const unexpected = (what: { readonly _tag: string }) => Effect.die(new Error(`the store answered ${what._tag}`))

export const make = (
  client: RaftClient["Service"],
  store: StoreAccess
): Pick<Service, "put" | "get" | "delete" | "list"> => {
  const basic = Protocol.wire.on(client)
  const propose = Effect.fnUntraced(function*(command: Protocol.Command) {
    const result = yield* basic.propose(command)
    if (result._tag === "Invalid") return yield* malformed(result.message)
    if (result._tag !== "RevisionMismatch") return result
    return yield* new RevisionMismatch({ key: command.key, revision: result.revision })
  })
  const read = (query: Protocol.Query, { consistency, minIndex }: Arguments.Reading) => {
    if (consistency === "stale") {
      return Effect.map(basic.readStale(query, minIndex === undefined ? {} : { minIndex }), ({ answer }) => answer)
    }
    return basic.read(query, consistency === undefined ? {} : { consistency })
  }
  return {
    put: Effect.fnUntraced(function*(key, value, options = {}) {
      yield* refuseIf(putProblem(key, value, options))
      const bytes = typeof value === "string" ? new TextEncoder().encode(value) : value
      yield* refuseIf(Limits.valueProblem(bytes))
      const { lease, ...condition } = options
      if (lease !== undefined) return yield* putWithLease(store, key, bytes, options)
      const result = yield* propose({ _tag: "Put", key, value: bytes, ...condition })
      return result._tag === "Written" ? { revision: result.revision } : yield* unexpected(result)
    }),
    get: Effect.fnUntraced(function*(key, options = {}) {
      yield* refuseIf(getProblem(key, options))
      if (options.revision !== undefined) {
        const { items: [item] } = yield* range(store, { key }, options)
        return item === undefined ? Option.none() : Option.some(item)
      }
      const answer = yield* read({ _tag: "Get", key }, options)
      if (answer._tag === "Missing") return Option.none()
      if (answer._tag !== "Found") return yield* unexpected(answer)
      return Option.some(readable({ value: answer.value, revision: answer.revision, version: answer.version }))
    }),
    delete: Effect.fnUntraced(function*(key, condition = {}) {
      yield* refuseIf(deleteProblem(key, condition))
      const result = yield* propose({ _tag: "Delete", key, ...condition })
      return result._tag === "Deleted"
        ? { revision: result.revision, deleted: result.deleted }
        : yield* unexpected(result)
    }),
    list: Effect.fnUntraced(function*(prefix = "", options = {}) {
      yield* refuseIf(Arguments.listing(prefix, options))
      const { after, limit = Limits.listLimitDefault, ...reading } = options
      const answer = yield* read({ _tag: "List", prefix, limit, ...(after === undefined ? {} : { after }) }, reading)
      if (answer._tag !== "Listed") return yield* unexpected(answer)
      return { items: answer.items.map(readable), revision: answer.revision, more: answer.more }
    })
  }
}

/** Attaches a key to a lease. A transaction checks the condition. */
const putWithLease = Effect.fnUntraced(function*(
  store: StoreAccess,
  key: string,
  value: Uint8Array,
  { ifRevision, lease = 0 }: PutOptions
) {
  const conditions = ifRevision === undefined ? [] : [Txn.revision(key).is(ifRevision)]
  const put = Txn.if(...conditions).then(Txn.put(key, value, { lease })).else(Txn.get(key))
  const { result, revision } = yield* write(store, put)
  if (result.succeeded) return { revision }
  return yield* new RevisionMismatch({ key, revision: result.results[0]?.revision ?? 0 })
})
