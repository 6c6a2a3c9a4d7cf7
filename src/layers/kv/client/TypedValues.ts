/**
 * Values of a Schema type in the key-value store. They are stored as JSON text, which other
 * programs and tools can read.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { Condition } from "../Arguments.ts"
import type { Service, TypedChange, TypedStore } from "./Service.ts"
import { malformed } from "./StoreAccess.ts"
import { InvalidValue } from "./StoreErrors.ts"
import type { Change } from "./Watch.ts"

const decoder = new TextDecoder("utf-8", { fatal: true })

/** The reason why a value is not of a type. */
export interface Problem {
  readonly message: string
}

/** Converts values of a type to JSON text and back. */
export interface Format<in In, out Out> {
  readonly encode: (value: In) => Effect.Effect<string, Problem>
  readonly decode: (text: string) => Effect.Effect<Out, Problem>
}

/** Returns the format of a schema. */
export const formatOf = <T>(schema: Schema.Codec<T, unknown>): Format<T, T> => {
  const json = Schema.fromJsonString(Schema.toCodecJson(schema))
  return { encode: Schema.encodeEffect(json), decode: Schema.decodeUnknownEffect(json) }
}

/** Returns the text of a value, or the reason why it has none. */
const parseText = (value: Uint8Array): Effect.Effect<string, Problem> =>
  Effect.try({ try: () => decoder.decode(value), catch: () => ({ message: "it is not UTF-8" }) })

export const make = <In, Out>(store: Service, { decode, encode }: Format<In, Out>): TypedStore<Out, In> => {
  const decodeBytes = (value: Uint8Array) => Effect.flatMap(parseText(value), decode)
  const decoded = (key: string, revision: number, value: Uint8Array): Effect.Effect<Out, InvalidValue> =>
    Effect.mapError(
      decodeBytes(value),
      ({ message }) =>
        new InvalidValue({ key, revision, message: `the value of ${JSON.stringify(key)} is not valid: ${message}` })
    )
  const typedChange = (change: Change): Effect.Effect<TypedChange<Out>> => {
    if (change.type === "delete") return Effect.succeed(change)
    const { previous: _, ...others } = change
    return Effect.match(decodeBytes(change.value), {
      onFailure: ({ message }): TypedChange<Out> => ({ ...others, type: "invalid", problem: message }),
      onSuccess: (value): TypedChange<Out> => ({ ...others, value })
    })
  }
  return {
    get: Effect.fnUntraced(function*(key, options) {
      const found = Option.getOrUndefined(yield* store.get(key, options))
      if (found === undefined) return Option.none()
      return Option.some({ ...found, value: yield* decoded(key, found.revision, found.value) })
    }),
    put: (key, value, options) =>
      Effect.mapError(encode(value), ({ message }) => malformed(`the value is not of this type: ${message}`)).pipe(
        Effect.flatMap((text) => store.put(key, text, options))
      ),
    delete: (key: string, condition?: Condition) => store.delete(key, condition),
    range: Effect.fnUntraced(function*(keys, options) {
      const { items, more, revision } = yield* store.range(keys, options)
      const typed = yield* Effect.forEach(
        items,
        (item) => Effect.map(decoded(item.key, item.revision, item.value), (value) => ({ ...item, value }))
      )
      return { items: typed, revision, more }
    }),
    watch: (keys, options) => Stream.mapEffect(store.watch(keys, options), typedChange)
  }
}
