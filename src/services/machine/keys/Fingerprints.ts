/**
 * Computes the *fingerprint* of a command with an idempotency key: a hash of its payload. A command
 * that repeats both a key and its fingerprint is a retry. The same key with another fingerprint is
 * a mistake: the key was reused for a different command.
 *
 * The hash leaves out what a caller can't repeat: the defaults, such as a generated id, and the
 * order of a `Map`, `Set` or `Table`. Fingerprints are stored, so their computation must never
 * change.
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Exit from "effect/Exit"
import * as Formatter from "effect/Formatter"
import * as Iterable from "effect/Iterable"
import * as Order from "effect/Order"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import type * as Crypto from "node:crypto"
import * as CommandLevels from "../compatibility/CommandLevels.ts"
import { partsOf } from "../encoding/Nesting.ts"
import { allParts } from "../encoding/SchemaLayout.ts"
import { type Codec, replyCodec } from "../encoding/ValueCodec.ts"
import { fromRows, isTable } from "../table/TableVersion.ts"
import { defaultOf, type Field, fieldsOf, type Filled, filledIn } from "./FilledFields.ts"

let hashing: Pick<typeof Crypto, "hash"> | undefined

/** Returns the SHA-256 as Latin-1 text, which takes half as long as allocating a buffer for it. */
export const hashOf = (data: string | Uint8Array): string =>
  (hashing ??= process.getBuiltinModule("node:crypto")).hash("sha256", data, "binary")

/** The most names of which `omissionsOf` tries each subset. Each one doubles the leader's work. */
const combinedMax = 4

/** The leader tries three omissions for a command with this many values, and none for more. */
const valuesMax = 20_000

/** Encoding and hashing this many bytes of a text take about as long as one value. */
const bytesPerValue = 128

type Fields = Readonly<Record<PropertyKey, unknown>>

const isPlain = (value: unknown): value is Fields =>
  Predicate.isObject(value) && Object.getPrototypeOf(value) === Object.prototype

/**
 * Returns true for a primitive other than `null` and `undefined`. A command with only scalar fields
 * needn't be `normalized`, because its schema fixes the order of the fields.
 */
const isScalar = (value: unknown): boolean => value !== undefined && typeof value !== "object"

/** True if a command may have a default to leave out, or a `Map` or `Set` to sort. */
export const canReduce = ({ ast }: Schema.Top): boolean =>
  allParts(ast).some((part) => part._tag === "Declaration" || defaultOf(part) !== undefined)

/**
 * True for a command that has no filled default to leave out and nothing to sort. `supplied` and
 * `whole` give it the same fingerprint.
 */
const isFlat = (command: unknown): boolean =>
  filledIn(command) === undefined && Object.values(command as object).every(isScalar)

/** Copies the fields in the order of their names, and leaves out those that become `undefined`. */
const mapSorted = (fields: Fields, change: (value: unknown, name: string) => unknown): Fields => {
  const copy: Record<string, unknown> = {}
  for (const name of Object.keys(fields).toSorted()) {
    const value = change(fields[name], name)
    if (value === undefined) continue
    // An assignment to an inherited name, such as `__proto__`, may create no field.
    if (name in Object.prototype) Object.defineProperty(copy, name, { value, enumerable: true })
    else copy[name] = value
  }
  return copy
}

/** Sorts the fields of plain objects, and leaves out those that are `undefined`. */
const normalized = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(normalized)
  return isPlain(value) ? mapSorted(value, normalized) : value
}

const sortedBy = <A>(items: Iterable<A>, keyOf: (item: A) => unknown): ReadonlyArray<A> =>
  Arr.sortWith(items, (item) => Formatter.format(keyOf(item)), Order.String)

/**
 * Like `normalized`, but also sorts each `Map`, `Set` and `Table`, and leaves out the `omitted`
 * paths. The result may lack required fields, so encode it with the `loosened` schema.
 */
const reduced = (value: unknown, omitted: ReadonlySet<string>, path: string): unknown => {
  if (Array.isArray(value)) return value.map((item, i) => reduced(item, omitted, `${path}/${i}`))
  if (!isPlain(value)) return sorted(value)
  return mapSorted(value, (field, name) => {
    const inner = `${path}/${name}`
    return omitted.has(inner) ? undefined : reduced(field, omitted, inner)
  })
}

const sortedEntries = (map: Iterable<readonly [unknown, unknown]>): ReadonlyArray<readonly [unknown, unknown]> =>
  sortedBy(map, ([key]) => key).map(([key, item]) => [key, sorted(item)])

/** Like `reduced`, but leaves out nothing, and so saves building the paths. */
const sorted = (value: unknown): unknown => {
  if (typeof value !== "object") return value
  if (Array.isArray(value)) return value.map(sorted)
  if (value instanceof Set) return new Set(sortedBy(Array.from(value, sorted), (item) => item))
  if (value instanceof Map) return new Map(sortedEntries(value))
  if (isTable(value)) return fromRows(sortedEntries(value), value.size)
  return isPlain(value) ? mapSorted(value, sorted) : value
}

/** Returns the `reduced` command. Most commands have defaults only at their top level. */
const withoutPaths = (command: unknown, paths: Filled): unknown => {
  if (!isPlain(command) || paths.some((path) => path.includes("/", 1))) return reduced(command, new Set(paths), "")
  const names = new Set(paths.map((path) => path.slice(1)))
  return mapSorted(command, (field, name) => names.has(name) ? undefined : sorted(field))
}

const hasItsDefault = ({ byDefault, value }: Field): boolean => {
  const exit = Effect.runSyncExit(byDefault)
  return Exit.isSuccess(exit) && Equal.equals(exit.value, value)
}

/**
 * Makes the fields with a default optional, so that a command can be encoded without them. The
 * other fields keep their bytes. It leaves transformations alone, since they need the whole value.
 */
const loosened = (ast: SchemaAST.AST): SchemaAST.AST => {
  if (ast.encoding !== undefined) return ast
  const { annotations, context } = ast
  switch (ast._tag) {
    case "Objects": {
      const fields = ast.propertySignatures.map(({ name, type }) => {
        const inner = Schema.make<Schema.Top>(loosened(type))
        return new SchemaAST.PropertySignature(name, (defaultOf(type) ? Schema.optionalKey(inner) : inner).ast)
      })
      const records = ast.indexSignatures.map(({ parameter, type }) =>
        new SchemaAST.IndexSignature(parameter, loosened(type))
      )
      return new SchemaAST.Objects(fields, records, annotations, undefined, undefined, context)
    }
    case "Arrays": {
      const elements = ast.elements.map(loosened)
      const rest = ast.rest.map(loosened)
      return new SchemaAST.Arrays(ast.isMutable, elements, rest, annotations, undefined, undefined, context)
    }
    case "Union":
      return Object.assign(Object.create(Object.getPrototypeOf(ast)), ast, { types: ast.types.map(loosened) })
    default:
      return ast
  }
}

const subsetsOf = <A>(items: ReadonlyArray<A>): ReadonlyArray<ReadonlyArray<A>> =>
  items.reduce<ReadonlyArray<ReadonlyArray<A>>>((all, item) => all.flatMap((one) => [one, [...one, item]]), [[]])

/** Counts the values of a command, but stops beyond `valuesMax`. */
const countValues = (command: unknown): number => {
  const found: Array<unknown> = [command]
  // Some values refer to themselves, such as an empty `Chunk`.
  const seen = new Set<object>()
  for (const value of found) {
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value) || seen.has(value)) continue
    seen.add(value)
    for (const part of partsOf(value)) {
      if (found.push(part) > valuesMax) return found.length
    }
  }
  return found.length
}

/** Returns how many omissions the leader may try. It is blocked while it encodes each of them. */
export const countOmissions = (command: unknown, bytes: Uint8Array): number => {
  const size = countValues(command) + bytes.length / bytesPerValue
  return size > valuesMax ? 0 : Math.floor(3 * valuesMax / size)
}

const pathsOf = (fields: ReadonlyArray<Field>): Filled => fields.map(({ path }) => path)

/**
 * Yields the sets of paths that an earlier call may have left out, the likeliest first. Among many
 * fields, it yields only what a release typically adds: one field anywhere, or several at the end.
 */
function* omissionsOf(fields: ReadonlyArray<Field>): Generator<Filled> {
  const names = [...new Set(fields.map(({ name }) => name))]
  const added = Iterable.flatMap(names.toReversed(), (name, i) => [names.slice(-1 - i), [name]])
  const seen = new Set<string>()
  for (const some of Iterable.flatten([[names, []], added, subsetsOf(names.slice(0, combinedMax))])) {
    const id = JSON.stringify(some)
    if (seen.has(id)) continue
    seen.add(id)
    const omitted = new Set(some)
    yield pathsOf(fields.filter(({ name }) => omitted.has(name)))
  }
}

export interface Candidates {
  /** The fields whose default isn't a constant, and now gives another value. */
  readonly generated: Filled
  /** The fingerprint that includes the defaults. Titan 0.6.0 stored it with every key. */
  readonly whole: string
  /** Returns a fingerprint for each omission. Each of them also leaves out `filled`. */
  readonly without: (filled: Filled) => Iterable<string>
}

/** Prefers `encodeRequest`, whose bytes lie outside of V8's heap, where `hashOf` needs them. */
const bytesOf = <C>({ encode, encodeRequest }: Codec<C>, command: C): Uint8Array =>
  encodeRequest?.(command) ?? encode(command)

export class Fingerprints<C> {
  readonly #schema: Schema.Codec<C, unknown>
  readonly #codec: Codec<C>
  #loose: Codec<unknown> | undefined

  constructor(schema: Schema.Codec<C, unknown>, codec: Codec<C>) {
    this.#schema = schema
    this.#codec = codec
  }

  /**
   * Returns the fingerprint that includes the defaults, and doesn't sort a `Map` or `Set`. Never
   * change it, because stored keys have it: all keys of Titan 0.6.0, and those of a schema that
   * `canReduce` refuses.
   */
  whole(command: C, bytes: Uint8Array): string {
    if (Object.values(command as object).every(isScalar)) return hashOf(CommandLevels.read(bytes).content)
    try {
      return hashOf(CommandLevels.read(bytesOf(this.#codec, normalized(command) as C)).content)
    } catch {
      // Encoding fails if the schema requires an `undefined` field that `normalized` has removed.
      return hashOf(CommandLevels.read(bytes).content)
    }
  }

  #without(command: C, bytes: Uint8Array, paths: Filled): string {
    try {
      this.#loose ??= replyCodec(Schema.make<Schema.Codec<unknown, unknown>>(loosened(this.#schema.ast)))
      return hashOf(bytesOf(this.#loose, withoutPaths(command, paths)))
    } catch {
      return this.whole(command, bytes)
    }
  }

  /** Returns the hash of the fields that the caller has supplied. */
  supplied(command: C, bytes: Uint8Array): string {
    return isFlat(command)
      ? hashOf(CommandLevels.read(bytes).content)
      : this.#without(command, bytes, filledIn(command) ?? [])
  }

  /**
   * Returns the fingerprints that an earlier call may have stored for the same command. There are
   * several, because that call may have left out a field that now has its default value, or its
   * schema may not have had the field yet. `countMax` is the result of `countOmissions`.
   */
  candidates(command: C, bytes: Uint8Array, countMax: number): Candidates {
    const fields = fieldsOf(this.#schema.ast, command)
    const usual = new Set(fields.filter(hasItsDefault))
    const omissions = Array.from(Iterable.take(omissionsOf([...usual]), countMax))
    return {
      generated: pathsOf(fields.filter((field) => !usual.has(field) && !Exit.isExit(field.byDefault))),
      whole: this.whole(command, bytes),
      without: (filled) => Iterable.map(omissions, (paths) => this.#without(command, bytes, [...filled, ...paths]))
    }
  }
}
