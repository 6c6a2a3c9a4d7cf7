/**
 * The schema of a `SortedMap`. Snapshots also use this schema, with untyped keys and values, to
 * store a map that the program's own schema refuses (`RawValues.ts`).
 */
import * as Effect from "effect/Effect"
import type * as Equal from "effect/Equal"
import type * as Inspectable from "effect/Inspectable"
import type * as Pipeable from "effect/Pipeable"
import * as Schema from "effect/Schema"
import * as SchemaGetter from "effect/SchemaGetter"
import * as SchemaIssue from "effect/SchemaIssue"
import * as SchemaParser from "effect/SchemaParser"
import { sortedMapId } from "../encoding/SchemaLayout.ts"
import * as SortedTree from "./SortedTree.ts"

/**
 * Mirrors the public `SortedMap` type, which lacks the private members of the class in
 * `SortedTree.ts`.
 */
interface SortedMap<K, V> extends Iterable<readonly [K, V]>, Equal.Equal, Pipeable.Pipeable, Inspectable.Inspectable {
  readonly "~titan/SortedMap": "~titan/SortedMap"
}

const fromPairs = <K, V>(pairs: ReadonlyArray<readonly [K, V]>): Effect.Effect<SortedMap<K, V>, SchemaIssue.Issue> => {
  const { addNew, end } = SortedTree.builder<K, V>()
  for (const [key, value] of pairs) {
    const message = addNew(key, value)
    if (message !== undefined) return Effect.fail(new SchemaIssue.InvalidValue({ message }))
  }
  return Effect.succeed(end())
}

export const make = <K extends Schema.Constraint, V extends Schema.Constraint>(
  key: K,
  value: V
): Schema.declareConstructor<
  SortedMap<K["Type"], V["Type"]>,
  SortedMap<K["Encoded"], V["Encoded"]>,
  readonly [K, V]
> => {
  type Encoded = SortedMap<K["Encoded"], V["Encoded"]>
  return Schema.declareConstructor<SortedMap<K["Type"], V["Type"]>, Encoded>()(
    [key, value],
    ([key, value]) => {
      const decode = SchemaParser.decodeUnknownEffect(Schema.Array(Schema.Tuple([key, value])))
      return (input, ast, options) =>
        SortedTree.isSorted(input)
          ? Effect.flatMapEager(decode([...input], options), fromPairs<K["Type"], V["Type"]>)
          : Effect.fail(new SchemaIssue.InvalidType(ast, input, options))
    },
    {
      representation: { id: sortedMapId, payload: null },
      expected: "SortedMap",
      toEquivalence: ([, isSame]) => (a, b) => SortedTree.areEqual(a, b, isSame),
      toCodec: ([key, value]) =>
        Schema.link<Encoded>()(Schema.Array(Schema.Tuple([key, value])), {
          decode: SchemaGetter.transformEffect(fromPairs<K["Encoded"], V["Encoded"]>),
          encode: SchemaGetter.transform((map) => [...map])
        })
    }
  )
}
