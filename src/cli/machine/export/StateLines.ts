/**
 * Turns the bytes of a stored state into lines of JSON while they arrive. It walks the state's
 * structs, and writes one line for each row of the collections there, and one for each other field.
 * Finished rows are taken out of the tree that is being read, so the state is never in memory.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { SchemaLayout } from "../../../services/machine/encoding/SchemaLayout.ts"
import * as Extras from "../../../services/machine/state/Extras.ts"
import { Code } from "../../../services/machine/state/Tokens.ts"
import { jsonType } from "../../../services/machine/state/Tree.ts"
import { type Open, TreeReader } from "../../../services/machine/state/TreeReader.ts"
import type { Incoming } from "../../../services/snapshot-content/ContentFrames.ts"
import { type Field, HasSecrets, isObject, JsonValues, type Place, UnknownNames } from "./JsonValues.ts"

type Lines = Generator<string, void>

type Path = ReadonlyArray<string>

/** Returns true if an object's keys are data, and not the names of fields. */
const hasRows = (struct: Place, path: Path): boolean =>
  struct?._tag === "Struct" ? struct.rest.length > 0 : path.length > 0

const isTuple = (array: Place): boolean => array?._tag === "Array" && array.rest.length === 0

class Writer {
  readonly #values: JsonValues
  /** The number of rows that the current collection has had. */
  #rows = 0

  constructor(values: JsonValues) {
    this.#values = values
  }

  #row(path: string, key: unknown, tree: unknown, place: Place): string {
    this.#rows++
    return JSON.stringify({ path, key, value: this.#values.of(tree, place) })
  }

  *#items(path: Path, array: Place, items: ReadonlyArray<unknown>): Lines {
    const values = this.#values
    const text = path.join(".")
    for (const item of items) {
      const place = values.itemOf(array, this.#rows)
      // A layout describes every map as a list of pairs.
      const pair = place?._tag === "Array" && isTuple(place) && place.elements.length === 2
        ? values.opened(item)
        : undefined
      yield Array.isArray(pair)
        ? this.#row(text, values.of(pair[0], values.itemOf(place, 0)) ?? null, pair[1], values.itemOf(place, 1))
        : this.#row(text, this.#rows, item, place)
    }
  }

  *#properties(path: Path, struct: Place, fields: ReadonlyArray<Field>): Lines {
    const text = path.join(".")
    for (const [name, tree, place] of fields) {
      if (hasRows(struct, path)) yield this.#row(text, name, tree, place)
      else yield* this.finished(tree, [...path, name], place)
    }
  }

  /** Writes a value that is completely read, except for the parts that `unfinished` has taken. */
  *finished(stored: unknown, path: Path, place: Place): Lines {
    const values = this.#values
    const tree = values.opened(stored)
    const member = values.memberFor(place, tree)
    if (isObject(tree)) {
      yield* this.#properties(path, member, values.fieldsOf(member, tree))
      if (!hasRows(member, path)) return
    } else if (Array.isArray(tree) && !isTuple(member)) yield* this.#items(path, member, tree)
    else {
      const value = values.of(tree, place)
      if (value !== undefined) yield JSON.stringify({ path: path.join("."), value })
      return
    }
    // Without a schema, the name of an empty collection may be data, so it gets a line.
    if (this.#rows === 0 && member === undefined) yield JSON.stringify({ path: path.join("."), value: tree })
    this.#rows = 0
  }

  /** Writes and removes the finished parts of the values that are still being read. */
  *unfinished([open, ...inner]: ReadonlyArray<Open>, path: Path, place: Place): Lines {
    if (open === undefined) return
    const { code, items, key, object } = open
    if (code === Code.Box && items[0] === jsonType) return yield* this.unfinished(inner, path, undefined)
    if (object === undefined && code !== Code.Array) return
    const [member, other] = this.#values.membersOf(place, object === undefined ? "Array" : "Struct")
    // Only the whole value shows which member of a union it is.
    if (other !== undefined || isTuple(member)) return
    if (object === undefined) return yield* this.#items(path, member, items.splice(0))
    const keys = items.splice(0, items.length - (key === undefined ? 0 : 1)) as Array<string>
    yield* this.#properties(path, member, this.#values.fieldsOf(member, object, keys))
    for (const written of keys) delete object[written]
    if (key === undefined || key === Extras.storedKey || hasRows(member, path)) return
    const [name, , field] = this.#values.fieldOf(member, key)
    yield* this.unfinished(inner, [...path, name], field)
  }

  /** Returns the lines that the reader's latest piece has completed. */
  linesOf(reader: TreeReader): Lines {
    const { root } = this.#values
    return reader.isDone ? this.finished(reader.tree, [], root) : this.unfinished(reader.unfinished, [], root)
  }
}

/** Streams the lines of a tree, without line breaks. `incoming` begins with its first piece. */
export const read = <E>(
  incoming: Incoming<E>,
  layout: SchemaLayout,
  withSecrets: boolean
): Stream.Stream<string, E | HasSecrets | UnknownNames> =>
  Stream.suspend((): Stream.Stream<string, E | HasSecrets | UnknownNames> => {
    if (layout.hasSecrets === true && !withSecrets) return Stream.fail(new HasSecrets())
    const reader = new TreeReader()
    const writer = new Writer(new JsonValues(layout, withSecrets))
    const next = Effect.gen(function*() {
      reader.read(yield* incoming.frame, yield* incoming.frame)
      return [[...writer.linesOf(reader)], reader.isDone ? Option.none() : Option.some(undefined)] as const
    }).pipe(
      Effect.catchDefect((defect) =>
        defect instanceof HasSecrets || defect instanceof UnknownNames ? Effect.fail(defect) : Effect.die(defect)
      )
    )
    return Stream.paginate(undefined, () => next)
  })
