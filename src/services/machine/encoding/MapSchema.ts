/**
 * Builds the schema of a `SortedMap` or a `Table`. Snapshots also use this schema, with untyped
 * keys and values, to store a map that the program's own schema refuses (`RawValues.ts`).
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SchemaGetter from "effect/SchemaGetter"
import * as SchemaIssue from "effect/SchemaIssue"
import * as SchemaParser from "effect/SchemaParser"

type Pairs = Iterable<readonly [unknown, unknown]>

/** Describes one of Titan's maps, whose class is `M`. */
export interface Kind<M extends Pairs> {
  readonly id: string
  readonly name: string
  readonly is: (value: unknown) => value is M
  readonly areEqual: (a: M, b: M, isSame: (a: unknown, b: unknown) => boolean) => boolean
  readonly builder: () => {
    /** Returns an error message if the key is invalid or already in the map. */
    readonly addNew: (key: unknown, value: unknown) => string | undefined
    readonly end: () => M
  }
}

/** `Type` and `Encoded` are the public types of the map, which lack the private members of `M`. */
export const make = <M extends Pairs, K extends Schema.Constraint, V extends Schema.Constraint, Type, Encoded>(
  { areEqual, builder, id, is, name }: Kind<M>,
  key: K,
  value: V
): Schema.declareConstructor<Type, Encoded, readonly [K, V]> => {
  const fromPairs = <A>(pairs: Pairs): Effect.Effect<A, SchemaIssue.Issue> => {
    const { addNew, end } = builder()
    for (const [key, value] of pairs) {
      const message = addNew(key, value)
      if (message !== undefined) return Effect.fail(new SchemaIssue.InvalidValue({ message }))
    }
    return Effect.succeed(end() as A & M)
  }
  return Schema.declareConstructor<Type, Encoded>()(
    [key, value],
    ([key, value]) => {
      const decode = SchemaParser.decodeUnknownEffect(Schema.Array(Schema.Tuple([key, value])))
      return (input, ast, options) =>
        is(input)
          ? Effect.flatMapEager(decode([...input], options), fromPairs<Type>)
          : Effect.fail(new SchemaIssue.InvalidType(ast, input, options))
    },
    {
      representation: { id, payload: null },
      expected: name,
      toEquivalence: ([, isSame]) => (a, b) => is(a) && is(b) && areEqual(a, b, isSame),
      toCodec: ([key, value]) =>
        Schema.link<Encoded>()(Schema.Array(Schema.Tuple([key, value])), {
          decode: SchemaGetter.transformEffect(fromPairs<Encoded>),
          encode: SchemaGetter.transform((map) => [...map as Pairs])
        })
    }
  )
}
