/**
 * Stores a machine's schemas in its snapshot, so that a backup and an archive have them too. A
 * machine that runs alone otherwise has them only in the notes beside its log (`SchemaNotes.ts`),
 * and a program that starts from a restore couldn't notice that it drops a stored field.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { LostPart, stateChangesSince } from "../compatibility/StateRestoring.ts"
import { jsonBytes } from "../encoding/JsonBytes.ts"
import type { Head, Part } from "../encoding/ReducerContent.ts"
import { SchemaLayout } from "../encoding/SchemaLayout.ts"
import type { Format } from "../interface/Extensions.ts"

const Layouts = Schema.Struct({
  format: Schema.Literal(1),
  state: Schema.optional(SchemaLayout),
  /** The layout of the commands after the snapshot, if a leader has declared one. */
  command: Schema.optional(SchemaLayout)
})
type Layouts = typeof Layouts.Type

const name = "schemas"

const { decode, encode } = jsonBytes(Layouts)

export const partOf = ({ state }: Format, command: SchemaLayout | undefined): Pick<Part, "name" | "capture"> => ({
  name,
  capture: () => [encode({ format: 1, state, command })]
})

/** Returns `undefined` for a snapshot from below the feature level for stored schemas. */
export const find = ({ parts }: Head): Layouts | undefined => {
  const [bytes] = parts.get(name) ?? []
  return bytes && decode(bytes)
}

/** Runs `read`, and dies if this program would misread the stored state, or drop a part of it. */
export const checking = <A, E>(
  stored: Layouts | undefined,
  format: Format,
  read: Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  stored === undefined ? read : Effect.flatMap(
    Effect.orDie(stateChangesSince(stored.state, format)),
    (changes) => Effect.provideService(read, LostPart, changes?.lost)
  )
