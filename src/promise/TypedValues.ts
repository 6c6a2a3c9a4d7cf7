/** Stores JSON values that a schema checks, for programs without Effect. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Json from "../layers/kv/client/Json.ts"
import type { Service } from "../layers/kv/client/Service.ts"
import type { RangeOptions } from "../layers/kv/client/Txn.ts"
import * as TypedValues from "../layers/kv/client/TypedValues.ts"
import * as WatchStart from "../layers/kv/client/WatchStart.ts"
import type {
  Condition,
  GetOptions,
  KeyRange,
  PutOptions,
  TypedChange,
  TypedEntry,
  WatchOptions
} from "../layers/kv/KeyValueClient.ts"
import { propertiesOf } from "../support/Properties.ts"
import type { Abortable, Promises } from "./Runner.ts"

/**
 * A schema of zod, valibot, ArkType or any other library that follows
 * [Standard Schema](https://standardschema.dev).
 *
 * @category models
 * @since 0.2.0
 */
export interface StandardSchema<In = unknown, Out = In> {
  readonly "~standard": {
    readonly version: 1
    readonly vendor: string
    readonly validate: (value: unknown) => Validated<Out> | Promise<Validated<Out>>
    readonly types?: { readonly input: In; readonly output: Out } | undefined
  }
}

/** The result of a validation, as Standard Schema defines it. */
type Validated<Out> = { readonly value: Out; readonly issues?: undefined } | { readonly issues: ReadonlyArray<Issue> }

export interface Issue {
  readonly message: string
  readonly path?: ReadonlyArray<PropertyKey | { readonly key: PropertyKey }> | undefined
}

/**
 * The part of the key-value store whose values have one type, with promises. `In` is the type of
 * values that are written, and `Out` of those that are read. They differ if the schema converts.
 *
 * @category models
 * @since 0.2.0
 */
export interface PromiseTypedStore<in In, out Out> {
  /** Writes a value as JSON. Rejects if a later `get` would not accept it. */
  readonly put: (key: string, value: In, options?: PutOptions & Abortable) => Promise<{ readonly revision: number }>
  /** Returns `undefined` if there is no such key. Rejects if the value is not of the type. */
  readonly get: (
    key: string,
    options?: GetOptions & Abortable
  ) => Promise<{ readonly value: Out; readonly revision: number; readonly version: number } | undefined>
  /** Deletes a key. In the result, `deleted` says whether the key existed. */
  readonly delete: (
    key: string,
    options?: Condition & Abortable
  ) => Promise<{ readonly revision: number; readonly deleted: boolean }>
  /** Reads several keys. Rejects if one of the values is not of the type. */
  readonly range: (
    keys: KeyRange,
    options?: Omit<RangeOptions, "keysOnly" | "countOnly"> & GetOptions & Abortable
  ) => Promise<
    { readonly items: ReadonlyArray<TypedEntry<Out>>; readonly revision: number; readonly more: boolean }
  >
  /**
   * Delivers every change. If a new value is not of the type, the change has the type `"invalid"`.
   */
  readonly watch: (
    keys: KeyRange,
    options?: Omit<WatchOptions, "previous" | "valuesOf"> & Abortable
  ) => AsyncIterableIterator<TypedChange<Out>>
}

const describe = (issues: ReadonlyArray<Issue>): string =>
  issues.map(({ message, path = [] }) => {
    const place = path.map((part) => String(typeof part === "object" ? part.key : part)).join(".")
    return place === "" ? message : `${place}: ${message}`
  }).join("; ")

const problemOf = (error: unknown): TypedValues.Problem => error instanceof Error ? error : { message: String(error) }

export type Given<In, Out> = StandardSchema<In, Out> | ((value: unknown) => Out)

/**
 * Tells a Standard Schema from a parse function. `typeof` can't, because ArkType's schemas are
 * functions too.
 */
const isStandard = <In, Out>(given: Given<In, Out>): given is StandardSchema<In, Out> =>
  "~standard" in propertiesOf(given)

/** Returns a function that checks a parsed value, and may convert it. */
const parserOf = <In, Out>(given: Given<In, Out>): (value: unknown) => Out | Promise<Out> => {
  if (isStandard(given)) {
    return async (value) => {
      const result = await given["~standard"].validate(value)
      if (result.issues !== undefined) throw new TypeError(describe(result.issues))
      return result.value
    }
  }
  if (typeof given === "function") return given
  throw new TypeError(
    "schema takes a schema of zod, valibot or another library with Standard Schema, or a function that parses a value"
  )
}

/**
 * Returns the functions that encode and decode a schema's values as JSON. A value is stored as it
 * is given. The schema's conversions apply when it is read.
 */
export const formatOf = <In, Out>(given: Given<In, Out>): TypedValues.Format<In, Out> => {
  const parse = parserOf(given)
  const decode = (text: string) => Effect.tryPromise({ try: async () => parse(JSON.parse(text)), catch: problemOf })
  return {
    decode,
    encode: (value) =>
      Effect.mapError(Effect.fromResult(Json.toText(value)), (message) => ({ message })).pipe(
        // Check that the value can be read back, because JSON changes some values, such as dates.
        Effect.tap(decode)
      )
  }
}

export const make = <In, Out>(
  { follow, run }: Pick<Promises, "run" | "follow">,
  given: Given<In, Out>
): PromiseTypedStore<In, Out> => {
  const format = formatOf<In, Out>(given)
  const typed = (store: Service) => TypedValues.make(store, format)
  return {
    put: (key, value, options) => run((store, others) => typed(store).put(key, value, others), options),
    get: (key, options) =>
      run((store, others) => Effect.map(typed(store).get(key, others), Option.getOrUndefined), options),
    delete: (key, options) => run((store, others) => store.delete(key, others), options),
    range: (keys, options) => run((store, others) => typed(store).range(keys, others), options),
    watch: (keys, options) =>
      follow((store, others, from) => typed(store).watch(keys, WatchStart.from(from, others)), options)
  }
}
