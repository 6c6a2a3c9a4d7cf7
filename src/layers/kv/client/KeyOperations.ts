/** Implements the client's `put`, `get`, `delete` and `list`, whose keys are text. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as RepeatedCallback from "../../../services/machine/requests/RepeatedCallback.ts"
import * as KnownOptions from "../../../services/options/KnownOptions.ts"
import type { RaftClient } from "../../../services/RaftClient.ts"
import type { Malformed } from "../../../services/StateMachine.ts"
import * as Arguments from "../Arguments.ts"
import * as Limits from "../model/Limits.ts"
import { allAreas } from "../ReservedPrefixes.ts"
import { encodeValue } from "./KeyRange.ts"
import { range } from "./Ranges.ts"
import { readable } from "./ReadableValue.ts"
import type { GetOptions, PutOptions, Service } from "./Service.ts"
import {
  type KeyCommand,
  type KeyResult,
  malformed,
  readWith,
  refuseIf,
  type StoreAccess,
  textKeys
} from "./StoreAccess.ts"
import { RevisionMismatch } from "./StoreErrors.ts"

const putNames: KnownOptions.Names<PutOptions> = { ...Arguments.conditionNames, lease: true }

const getNames: KnownOptions.Names<GetOptions> = { ...Arguments.readingNames, revision: true }

/** Returns the problem with the arguments of a put, if there is one. */
export const putProblem = (key: unknown, value: unknown, options: PutOptions | undefined): string | undefined => {
  const problem = Arguments.key(key) ?? Arguments.value(value)
  if (problem !== undefined || options === undefined) return problem
  return Arguments.condition(options) ?? KnownOptions.problem(options, putNames, "put")
}

/** Returns the problem with the arguments of a delete, if there is one. */
export const deleteProblem = (key: unknown, condition: Arguments.Condition): string | undefined =>
  Arguments.key(key) ?? Arguments.condition(condition)
    ?? KnownOptions.problem(condition, Arguments.conditionNames, "delete")

const getProblem = (key: unknown, options: GetOptions): string | undefined =>
  Arguments.key(key) ?? Arguments.reading(options) ?? KnownOptions.problem(options, getNames, "get")

const unexpected = (what: { readonly _tag: string }) => Effect.die(new Error(`the store answered ${what._tag}`))

const unchanged = (key: string, result: KeyResult): Effect.Effect<never, RevisionMismatch | Malformed> => {
  if (result._tag === "RevisionMismatch") return Effect.fail(new RevisionMismatch({ key, revision: result.revision }))
  return result._tag === "Invalid" ? Effect.fail(malformed(result.message)) : unexpected(result)
}

export const make = (
  client: RaftClient["Service"],
  store: StoreAccess
): Pick<Service, "put" | "get" | "delete" | "list"> => {
  const keys = textKeys(client, store)
  return {
    put: (key, value, options) =>
      Effect.withFiber((fiber): ReturnType<Service["put"]> => {
        const problem = putProblem(key, value, options)
        if (problem !== undefined) return Effect.fail(malformed(problem))
        if (RepeatedCallback.encloses(fiber) && !key.startsWith(allAreas)) return RepeatedCallback.refusal
        const bytes = encodeValue(value)
        const sizeProblem = Limits.valueProblem(bytes)
        if (sizeProblem !== undefined) return Effect.fail(malformed(sizeProblem))
        const put: KeyCommand = { _tag: "Put", key, value: bytes }
        return Effect.flatMap(
          keys.change(options === undefined ? put : { ...options, ...put }),
          (result) => result._tag === "Written" ? Effect.succeed({ revision: result.revision }) : unchanged(key, result)
        )
      }),
    get: (key, options = {}) =>
      Effect.suspend((): ReturnType<Service["get"]> => {
        const problem = getProblem(key, options)
        if (problem !== undefined) return Effect.fail(malformed(problem))
        if (options.revision !== undefined) {
          return Effect.map(range(store, { key }, options), ({ items }) => Option.fromUndefinedOr(items[0]))
        }
        return Effect.flatMap(readWith(keys, { _tag: "Get", key }, options), (answer) => {
          if (answer._tag === "Missing") return Effect.succeedNone
          if (answer._tag !== "Found") return unexpected(answer)
          return Effect.succeedSome(
            readable({ value: answer.value, revision: answer.revision, version: answer.version })
          )
        })
      }),
    delete: Effect.fnUntraced(function*(key, condition = {}) {
      yield* refuseIf(deleteProblem(key, condition))
      if ((yield* RepeatedCallback.IsRunning)() && !key.startsWith(allAreas)) return yield* RepeatedCallback.refusal
      const result = yield* keys.change({ _tag: "Delete", key, ...condition })
      return result._tag === "Deleted"
        ? { revision: result.revision, deleted: result.deleted }
        : yield* unchanged(key, result)
    }),
    list: Effect.fnUntraced(function*(prefix = "", options = {}) {
      yield* refuseIf(Arguments.listing(prefix, options))
      const { after, limit = Limits.listLimitDefault, ...reading } = options
      const answer = yield* readWith(
        keys,
        { _tag: "List", prefix, limit, ...(after === undefined ? {} : { after }) },
        reading
      )
      if (answer._tag !== "Listed") return yield* unexpected(answer)
      return { items: answer.items.map(readable), revision: answer.revision, more: answer.more }
    })
  }
}
