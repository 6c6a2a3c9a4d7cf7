/**
 * Hashes the payload of a keyed command, so that a repetition can be told from a reused key. The
 * hash leaves out what a caller can't repeat: the defaults, such as a generated id, and the order
 * of a `Map` or `Set`. Stored keys depend on these bytes.
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Exit from "effect/Exit"
import * as Formatter from "effect/Formatter"
import * as Order from "effect/Order"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import type * as Crypto from "node:crypto"
import * as CommandLevels from "../compatibility/CommandLevels.ts"
import { allParts } from "../encoding/SchemaLayout.ts"
import { type Codec, replyCodec } from "../encoding/ValueCodec.ts"
import { defaultOf, filledIn } from "./FilledFields.ts"

let hashing: Pick<typeof Crypto, "hash"> | undefined

/** Returns text, because a digest in memory of its own takes twice as long. */
export const hashOf = (data: string | Uint8Array): string =>
  (hashing ??= process.getBuiltinModule("node:crypto")).hash("sha256", data, "binary")

/** Each further name doubles the hashes that a leader computes for a reused key. */
const namesMax = 4

type Fields = Readonly<Record<PropertyKey, unknown>>

const isPlain = (value: unknown): value is Fields =>
  Predicate.isObject(value) && Object.getPrototypeOf(value) === Object.prototype

/** The schema orders the fields of a command itself, so one with only such values is normalized. */
const isScalar = (value: unknown): boolean => value !== undefined && typeof value !== "object"

/** True for a command with only one fingerprint, because it has nothing to leave out or sort. */
export const isFlat = (command: unknown): boolean =>
  filledIn(command) === undefined && Object.values(command as object).every(isScalar)

/** Sorts the fields of plain objects, and leaves out those that are `undefined`. */
const normalized = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(normalized)
  if (!isPlain(value)) return value
  const names = Object.keys(value).filter((name) => value[name] !== undefined).toSorted()
  return Object.fromEntries(names.map((name) => [name, normalized(value[name])]))
}

const sortedBy = <A>(items: Iterable<A>, keyOf: (item: A) => unknown): ReadonlyArray<A> =>
  Arr.sortWith(items, (item) => Formatter.format(keyOf(item)), Order.String)

type Omits = (name: string, value: unknown, path: string) => boolean

/** Also sorts each `Map` and `Set`, and leaves out fields. The result may lack required ones. */
const reduced = (value: unknown, omits: Omits, path = ""): unknown => {
  if (Array.isArray(value)) return value.map((item, i) => reduced(item, omits, `${path}/${i}`))
  if (value instanceof Set) return new Set(sortedBy(Array.from(value, sorted), (item) => item))
  if (value instanceof Map) return new Map(sortedBy(value, ([key]) => key).map(([key, item]) => [key, sorted(item)]))
  if (!isPlain(value)) return value
  const kept = Object.keys(value).filter((name) =>
    value[name] !== undefined && !omits(name, value[name], `${path}/${name}`)
  )
  return Object.fromEntries(kept.toSorted().map((name) => [name, reduced(value[name], omits, `${path}/${name}`)]))
}

const isAmong = (paths: ReadonlySet<string>): Omits => (_name, _value, path) => paths.has(path)

const sorted = (value: unknown): unknown => reduced(value, () => false)

/**
 * Makes the fields with a default optional, which changes no bytes of the others. It ends at a
 * transformation, whose function needs the whole value.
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

export class Fingerprints<C> {
  readonly #schema: Schema.Codec<C, unknown>
  readonly #codec: Codec<C>
  #loose: Codec<unknown> | undefined

  constructor(schema: Schema.Codec<C, unknown>, codec: Codec<C>) {
    this.#schema = schema
    this.#codec = codec
  }

  /** Returns the hash with all defaults, and in the caller's order. Clients of 0.6.0 send it. */
  whole(command: C, bytes: Uint8Array): string {
    if (Object.values(command as object).every(isScalar)) return hashOf(CommandLevels.read(bytes).content)
    try {
      return hashOf(CommandLevels.read(this.#codec.encode(normalized(command) as C)).content)
    } catch {
      // The schema requires a field that is `undefined`.
      return hashOf(CommandLevels.read(bytes).content)
    }
  }

  #without(command: C, bytes: Uint8Array, omits: Omits): string {
    try {
      this.#loose ??= replyCodec(Schema.make<Schema.Codec<unknown, unknown>>(loosened(this.#schema.ast)))
      return hashOf(this.#loose.encode(reduced(command, omits)))
    } catch {
      return this.whole(command, bytes)
    }
  }

  /** Returns the hash of the fields that the caller has supplied. */
  supplied(command: C, bytes: Uint8Array): string {
    return isFlat(command)
      ? hashOf(CommandLevels.read(bytes).content)
      : this.#without(command, bytes, isAmong(new Set(filledIn(command))))
  }

  /** Returns the present value of each default, with the name of its field. */
  #defaults(): ReadonlyArray<readonly [string, unknown]> {
    const fields = allParts(this.#schema.ast).flatMap((ast) => ast._tag === "Objects" ? ast.propertySignatures : [])
    return fields.flatMap(({ name, type }) => {
      const effect = defaultOf(type)
      const exit = effect && Effect.runSyncExit(effect)
      return exit !== undefined && Exit.isSuccess(exit) ? [[String(name), exit.value] as const] : []
    })
  }

  /**
   * Returns the hashes that another caller may have sent for the same command. That one may have
   * left out a field whose value is its default, or its program may not have had the field yet.
   */
  *possible(command: C, bytes: Uint8Array): Generator<string> {
    yield this.whole(command, bytes)
    const defaults = this.#defaults()
    const found = new Set<string>()
    const isDefault = (name: string, value: unknown): boolean =>
      defaults.some(([field, usual]) => field === name && Equal.equals(usual, value))
    yield this.#without(command, bytes, (name, value) => isDefault(name, value) && found.add(name).size > 0)
    if (found.size === 0) return
    for (const names of subsetsOf([...found].slice(0, namesMax))) {
      yield this.#without(command, bytes, (name, value) => names.includes(name) && isDefault(name, value))
    }
  }
}
