/**
 * Copies a state as a snapshot and a restore would, but one entry of a collection at a time. So the
 * heap never holds the *tree* (`Tree.ts`) of the whole state, and the copy can share the entries
 * that come out unchanged.
 *
 * A value whose schema has a check or a transformation is copied as a whole, because that code must
 * see all of it.
 */
import { memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import { allParts, changed } from "../encoding/SchemaLayout.ts"
import { attempt, type Compiler, type Convert, inSlices, Refusal, type Run, Task } from "./Conversion.ts"
import { isExact } from "./Copies.ts"
import { type Builder, type Collection, collectionOf, list } from "./DeclaredTypes.ts"
import * as OwnTrees from "./OwnTrees.ts"
import { isPrimitive } from "./PlainSchemas.ts"
import { type Properties, put } from "./Tree.ts"
import * as TreeClones from "./TreeClones.ts"

export interface Options {
  readonly writer: Compiler
  readonly reader: Compiler
  /** The pass that reads. The conversions get the pass that writes as their argument. */
  readonly reading: Run
  readonly isLenient: boolean
  /** Keeps the parts that come out unchanged. Without this, the caller may modify the copy. */
  readonly shares: boolean
}

type Pair = readonly [unknown, unknown]

/** A collection, with the schemas of the keys and values of its items. A list has no keys. */
interface Items {
  readonly kind: Collection
  readonly key?: SchemaAST.AST | undefined
  readonly value: SchemaAST.AST
  readonly itemsOf?: (value: object) => Iterable<unknown>
}

const isPlainObject = (value: unknown): value is Properties =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype

const record: Collection = {
  is: isPlainObject,
  begin: () => {
    const object: Properties = {}
    return { add: ([key, value]: Pair) => put(object, key as string, value), end: () => object }
  }
}

const denseList: Collection = {
  ...list,
  is: (value) => Array.isArray(value) && value.findIndex((_, i) => !(i in value)) === -1
}

function* entriesOf(object: object): Generator<Pair, void> {
  for (const key of Object.keys(object)) yield [key, (object as Properties)[key]]
}

const hasOwnRules = ({ checks, encoding }: SchemaAST.AST): boolean => (checks ?? encoding) !== undefined

const itemsIn = (ast: SchemaAST.AST): Items | undefined => {
  if (ast._tag === "Arrays") {
    const [value, ...tail] = ast.rest
    return value === undefined || ast.elements.length + tail.length > 0 ? undefined : { kind: denseList, value }
  }
  if (ast._tag === "Objects") {
    const [index, ...others] = ast.indexSignatures
    if (index === undefined || ast.propertySignatures.length + others.length > 0) return undefined
    const { parameter: key, type: value } = index
    // A transformation may omit a record's entry.
    const isSimple = key._tag === "String" && !hasOwnRules(key) && !SchemaAST.isOptional(SchemaAST.toEncoded(value))
    return isSimple && !SchemaAST.isOptional(value) ? { kind: record, key, value, itemsOf: entriesOf } : undefined
  }
  const kind = collectionOf(ast)
  if (kind === undefined || ast._tag !== "Declaration") return undefined
  const [first = SchemaAST.unknown, second] = ast.typeParameters
  return second === undefined ? { kind, value: first } : { kind, key: first, value: second }
}

const mayBeLarge = (ast: SchemaAST.AST): boolean => allParts(ast).some((part) => itemsIn(part) !== undefined)

/**
 * Returns true if values may have a `HashMap` or `HashSet`. Comparing it with its copy shows
 * neither an outdated hash nor an open mutation, so such a value is never shared as a whole.
 */
const hasHashes = (ast: SchemaAST.AST): boolean => allParts(ast).some((part) => collectionOf(part)?.keyOf !== undefined)

/** Returns true for a `HashMap` after `beginMutation`, which commands would change in place. */
const isMutating = (collection: unknown): boolean => (collection as Properties)["_editable"] === true

/** Returns a builder that has the first `count` items already. */
function* begunWith(
  kind: Collection,
  items: Iterable<unknown>,
  count: number,
  run: Run
): Generator<undefined, Builder> {
  const builder = kind.begin()
  let left = count
  for (const item of items) {
    if (left-- === 0) break
    builder.add(item)
    if (run.pace.isDue()) yield
  }
  return builder
}

class Copier {
  readonly #options: Options
  readonly #clone: Convert
  readonly of: (ast: SchemaAST.AST) => Convert = memoize((ast: SchemaAST.AST) => {
    let convert: Convert | undefined
    return (value, run) => (convert ??= this.#compile(ast))(value, run)
  })

  constructor(options: Options) {
    this.#options = options
    // Never share a tree, because a transformation may modify its input.
    this.#clone = TreeClones.make({ isJson: false, isLenient: options.isLenient, shares: false })
  }

  #whole(ast: SchemaAST.AST, shares: boolean = this.#options.shares && !hasHashes(ast)): Convert {
    const { reader, reading, writer } = this.#options
    const write = writer.of(ast)
    const read = reader.of(ast)
    const clone = this.#clone
    const copying = inSlices(function*(value, run) {
      let copy = write(value, run)
      if (copy instanceof Task) copy = yield copy
      if (copy instanceof Refusal) return copy
      copy = clone(copy, run)
      if (copy instanceof Task) copy = yield copy
      copy = yield* attempt(read, copy, reading)
      return shares && !(copy instanceof Refusal) && (yield* isExact(value, copy, run)) ? value : copy
    })
    return OwnTrees.skipping(ast, copying, shares ? undefined : clone)
  }

  #collection({ itemsOf = (all) => all as Iterable<unknown>, key, kind, value }: Items, whole: Convert): Convert {
    // Never share an object that is hashed. Effect caches its hash, which a change makes wrong.
    const hashed = kind.keyOf && this.#whole(key ?? value, false)
    const copyKey = key && (hashed ?? this.of(key))
    const copyValue = (key === undefined ? hashed : undefined) ?? this.of(value)
    const { shares } = this.#options
    const copying = inSlices(function*(all, run) {
      let builder = shares && !isMutating(all) ? undefined : kind.begin()
      let previous: unknown
      let i = 0
      for (const item of itemsOf(all as object)) {
        const disorder = kind.disorderAt?.(item, previous)
        if (disorder !== undefined) throw new Error(disorder)
        previous = item
        const oldKey = copyKey && (item as Pair)[0]
        const oldValue = copyKey ? (item as Pair)[1] : item
        let newKey = copyKey?.(oldKey, run)
        if (newKey instanceof Task) newKey = yield newKey
        if (newKey instanceof Refusal) return newKey.at(0).at(i)
        let newValue = copyValue(oldValue, run)
        if (newValue instanceof Task) newValue = yield newValue
        if (newValue instanceof Refusal) {
          return kind === record ? newValue.at(String(oldKey)) : (copyKey ? newValue.at(1) : newValue).at(i)
        }
        if (!Object.is(newKey, oldKey) || !Object.is(newValue, oldValue)) {
          builder ??= yield* begunWith(kind, itemsOf(all as object), i, run)
        }
        const added = builder?.add(copyKey ? [newKey, newValue] : newValue)
        if (added instanceof Refusal) return added.at(i)
        i++
        if (run.pace.isDue()) yield
      }
      return builder === undefined ? all : builder.end()
    })
    return (all, run) => kind.is(all) ? copying(all, run) : whole(all, run)
  }

  /** Copies the struct with `null` in place of the fields that may be large, and then those. */
  #struct(ast: SchemaAST.Objects, whole: Convert): Convert {
    const large = ast.propertySignatures.filter((one) =>
      OwnTrees.isOwnKey(one) && !hasOwnRules(one.type) && mayBeLarge(one.type)
    )
    if (large.length === 0 || ast.indexSignatures.length > 0) return whole
    const propertySignatures = ast.propertySignatures.map((one) => {
      const { ast: blank } = SchemaAST.isOptional(one.type) ? Schema.optionalKey(Schema.Null) : Schema.Null
      return large.includes(one) ? new SchemaAST.PropertySignature(one.name, blank) : one
    })
    const copyShell = this.#whole(changed(ast, { propertySignatures }))
    const fields = large.map(({ name, type }) => ({ name: String(name), copy: this.of(type) }))
    const copying = inSlices(function*(given, run) {
      const object = given as Properties
      const present = fields.filter(({ name }) => Object.hasOwn(object, name))
      const shell = { ...object }
      for (const { name } of present) put(shell, name, null)
      let result = copyShell(shell, run)
      if (result instanceof Task) result = yield result
      if (result instanceof Refusal) return result
      let isSame = result === shell
      const outer = run.field
      for (const { copy, name } of present) {
        run.field = name
        let part = copy(object[name], run)
        if (part instanceof Task) part = yield part
        if (part instanceof Refusal) return part.at(name)
        isSame &&= part === object[name]
        put(result as Properties, name, part)
      }
      run.field = outer
      return isSame ? object : result
    })
    return (value, run) => isPlainObject(value) ? copying(value, run) : whole(value, run)
  }

  #compile(ast: SchemaAST.AST): Convert {
    const whole = this.#whole(ast)
    if (hasOwnRules(ast)) return whole
    const items = itemsIn(ast)
    if (items !== undefined) return this.#collection(items, whole)
    if (ast._tag === "Suspend") return this.of(ast.thunk())
    if (ast._tag === "Objects") return this.#struct(ast, whole)
    // Look into a union such as `Schema.NullOr`, in which an object can belong to only one member.
    const [only, ...others] = ast._tag === "Union"
      ? ast.types.filter((one) => !isPrimitive(one) || hasOwnRules(one))
      : []
    if (only === undefined || others.length > 0 || !mayBeLarge(only)) return whole
    const member = this.of(only)
    return (value, run) => typeof value === "object" && value !== null ? member(value, run) : whole(value, run)
  }
}

export const make = (ast: SchemaAST.AST, options: Options): Convert => new Copier(options).of(ast)
