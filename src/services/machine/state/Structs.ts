/**
 * Converts structs and records, and keeps the order of their properties.
 *
 * In a *tree*, the plain form that a snapshot stores, a field's key is usually its name. The key is
 * "\0" followed by the field's numeric id instead if the schema sets its own id for the field, if
 * the name begins with "\0", or if the struct also has an index signature. A record's key that
 * begins with "\0" is escaped with a second "\0".
 */
import * as SchemaAST from "effect/SchemaAST"
import { findFieldId } from "../encoding/SchemaLayout.ts"
import { isPlain } from "../json/JsonDraft.ts"
import { holdsData } from "./ClassLosses.ts"
import {
  absent,
  atOnce,
  type Compiler,
  type Convert,
  expected,
  type Extra,
  inSlices,
  noteLoss,
  Refusal,
  type Run,
  Task,
  type Work
} from "./Conversion.ts"
import * as Defaults from "./Defaults.ts"
import * as Extras from "./Extras.ts"
import { Box, type Properties, put } from "./Tree.ts"

interface Property {
  /** The key that this property gets in the converted object. */
  readonly to: string
  readonly convert: Convert
  readonly isOptional: boolean
}

interface Field extends Property {
  readonly id: number
  readonly from: string
  readonly isDefault: Defaults.Test | undefined
  /** Returns true if the field may be absent from a state, although reading would fill it. */
  readonly isFilled: (run: Run) => boolean
}

/** Stands in for a field that its transformation omits, so that the field keeps its position. */
const omitted = new Box("Omitted", null)

export const isOmitted = (value: unknown): boolean => value instanceof Box && value.type === omitted.type

const idOfName = (name: string): number => findFieldId(name, SchemaAST.unknown)

const isMarked = (key: string): boolean => key.charCodeAt(0) === 0

const isId = (key: string): boolean => isMarked(key) && key.charCodeAt(1) !== 0

/**
 * Treats an `undefined` field as absent when a state is written for hashing. A new optional field
 * is absent on a server that has started from a snapshot, but may be `undefined` on one that has
 * replayed the log.
 */
const withoutUndefined = (convert: Convert): Convert => (value, run) =>
  convert(value === undefined ? absent : value, run)

const fieldsOf = (compiler: Compiler, ast: SchemaAST.Objects): ReadonlyArray<Field> =>
  ast.propertySignatures.map((signature) => {
    const { isSorted, isStored, isWriting, of } = compiler
    const convert = of(signature.type)
    const name = String(signature.name)
    const encoded = SchemaAST.toEncoded(signature.type)
    const id = findFieldId(name, encoded)
    const needsId = id !== idOfName(name) || isMarked(name) || ast.indexSignatures.length > 0
    const key = isStored && needsId ? `\0${id}` : name
    const mayBeFilled = isWriting && signature.type.encoding !== undefined && SchemaAST.isOptional(signature.type)
    let isFilled: boolean | undefined
    return {
      id,
      isFilled: (run) => isFilled ??= mayBeFilled && Defaults.fillingOf(compiler, signature.type, run) !== absent,
      from: isWriting ? name : key,
      to: isWriting ? key : name,
      convert: isSorted && SchemaAST.isOptional(signature.type) ? withoutUndefined(convert) : convert,
      isDefault: isWriting && isStored ? Defaults.test(compiler, signature.type) : undefined,
      isOptional: SchemaAST.isOptional(isWriting ? encoded : signature.type)
    }
  })

/**
 * Returns a conversion of a record's keys. It gives `undefined` for a key that doesn't belong to
 * the index signature.
 */
const keyConversion = (compiler: Compiler, { parameter }: SchemaAST.IndexSignature): Convert => {
  if (parameter._tag === "String" && (parameter.checks ?? parameter.encoding) === undefined) return (key) => key
  const record = new SchemaAST.Objects([], [new SchemaAST.IndexSignature(parameter, SchemaAST.unknown)])
  const convert = atOnce(compiler, record)
  return (key, run) => {
    const probe: Properties = Object.create(null)
    probe[String(key)] = null
    const result = convert(probe, run)
    return result instanceof Refusal ? result : Object.keys(result as object)[0]
  }
}

class Shape {
  readonly fields: ReadonlyArray<Field>
  readonly #compiler: Compiler
  readonly #byKey: ReadonlyMap<string, Field>
  readonly #rest: ReadonlyArray<{ readonly key: Convert; readonly convert: Convert }>

  constructor(compiler: Compiler, ast: SchemaAST.Objects) {
    this.#compiler = compiler
    this.fields = fieldsOf(compiler, ast)
    this.#byKey = new Map(this.fields.map((field) => [field.from, field]))
    this.#rest = ast.indexSignatures.map((one) => ({
      key: keyConversion(compiler, one),
      convert: compiler.of(one.type)
    }))
  }

  field(key: string): Field | undefined {
    if (this.fields.length === 0) return undefined
    const known = this.#byKey.get(key)
    if (known !== undefined || this.#compiler.isWriting || !this.#compiler.isStored) return known
    // The key is unknown, but another version of the schema may have stored one of these fields
    // under it. So search for the field by its name or its id.
    if (!isId(key) && this.#rest.length > 0) return this.fields.find(({ to }) => to === key)
    const id = isId(key) ? Number(key.slice(1)) : idOfName(key)
    return this.fields.find((field) => field.id === id)
  }

  other(given: string, run: Run): Property | Refusal | undefined {
    const { isStored, isWriting, refusesKeys } = this.#compiler
    const isEscaped = isStored && !isWriting && isMarked(given)
    if (isEscaped && isId(given)) return undefined
    for (const { convert, key } of this.#rest) {
      const to = key(isEscaped ? given.slice(1) : given, run)
      if (to instanceof Refusal) return to
      if (typeof to !== "string") continue
      return { to: isStored && isWriting && isMarked(to) ? `\0${to}` : to, convert, isOptional: true }
    }
    return refusesKeys && this.#rest.length > 0 ? expected("a key that fits the record's schema") : undefined
  }

  /** Returns the keys in the order that Effect's parser gives them. */
  inOrder(keys: ReadonlyArray<string>): ReadonlyArray<string> {
    if (this.fields.length === 0) return keys
    return [...this.#byKey.keys(), ...keys.filter((key) => !this.#byKey.has(key))]
  }
}

/** Like Effect's parser, this accepts a field that an object has from its class. */
const valueOfField = (object: Properties, key: string): unknown =>
  Object.hasOwn(object, key) || (key in object && !(key in Object.prototype)) ? object[key] : absent

function* built(
  object: Properties,
  keys: ReadonlyArray<string>,
  values: ReadonlyArray<unknown>,
  run: Run
): Work<object> {
  for (let i = 0; i < keys.length; i++) {
    put(object, keys[i] as string, values[i])
    if (run.pace.isDue(0.5)) yield
  }
  return object
}

const isStruct = (value: unknown): value is Properties =>
  typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof Box) &&
  !(value instanceof Uint8Array)

const dropStored = (tree: unknown, run: Run): void => {
  if (isOmitted(tree)) return
  run.dropped++
  if (tree !== undefined && !Defaults.isMarked(tree)) run.lost++
}

/** Returns the extra for an undeclared property. The methods of an instance are not state. */
const undeclared = (object: Properties, key: string, after: number): ReadonlyArray<Extra> => {
  const isOfInstance = !isPlain(object)
  if (isOfInstance && !holdsData(object, key)) return []
  // Don't run a getter, which could throw. As a function, it is reported as a loss.
  const { get, value } = Object.getOwnPropertyDescriptor(object, key) ?? {}
  return [{ key, after, value: get ?? value, isOfInstance }]
}

/** The converted properties of a struct. */
interface Parts {
  readonly prototype: unknown
  readonly keys: Array<string>
  readonly values: Array<unknown>
  readonly extras: ReadonlyArray<Extra>
}

/** Builds a converted struct, with its extras in the form that its place needs (`Extras.ts`). */
function* building(compiler: Compiler, shape: Shape, parts: Parts, run: Run): Work<object> {
  const { extras, keys, prototype, values } = parts
  const object: Properties = prototype === null ? Object.create(null) : {}
  if (extras.length === 0) return yield* built(object, keys, values, run)
  const { isStored, isWriting } = compiler
  if (isWriting ? !isStored : run.isEncoded) return Extras.carrying(yield* built(object, keys, values, run), extras)
  if (!isWriting) {
    // A later schema may require a field that was absent. Its default then stays.
    const isRequired = ({ key }: Extra): boolean => shape.fields.some(({ isOptional, to }) => to === key && !isOptional)
    Extras.insert(keys, values, extras.filter((extra) => extra.value !== absent || !isRequired(extra)))
  } else if (run.extras !== undefined) {
    const stored = yield* run.extras.write(extras, run)
    if (stored.length > 0) {
      run.extras.isUsed = true
      keys.push(Extras.storedKey)
      values.push(stored)
    }
  }
  return yield* built(object, keys, values, run)
}

export const struct = (compiler: Compiler, ast: SchemaAST.Objects): Convert => {
  const { isSorted, isStored, isWriting } = compiler
  const shape = new Shape(compiler, ast)
  // When writing a state for hashing, put the fields into the schema's order before a
  // transformation gets them. The transformation may turn them into text or an array, whose order
  // can't be sorted later.
  const reorders = isSorted && !isStored
  const keepsPlaces = isWriting && isStored && !isSorted
  const name = `the struct {${shape.fields.slice(0, 5).map(({ from }) => from).join(", ")}}`
  const convert = inSlices(function*(given, run) {
    const object = given as Properties
    const prototype: unknown = Object.getPrototypeOf(object)
    const own = reorders ? shape.inOrder(Object.keys(object)) : run.lists.take(object)
    const seen: Array<Field> = []
    const keys: Array<string> = []
    const values: Array<unknown> = []
    let isSame = !reorders && (prototype === Object.prototype || prototype === null)
    if (!isSame) run.isIrregular = true
    const outer = run.field
    const isWatched = keepsPlaces && object !== run.encoded
    if (isWatched && !isSame) noteLoss(run, `${name} turns an instance into a plain object`)
    const findsExtras = isWriting && run.extras !== undefined && !run.isEncoded
    const stored = isStored && !isWriting ? object[Extras.storedKey] : undefined
    const known = stored && run.extras ? yield* run.extras.read(stored, run) : Extras.carriedBy(object)
    if (known instanceof Refusal) return known
    const extras = known?.slice() ?? []
    // Visit the object's own keys first, and then the schema's fields that the object lacks,
    // because those may have defaults.
    for (let i = 0; i < own.length || seen.length < shape.fields.length; i++) {
      const field = i < own.length ? shape.field(own[i] as string) : shape.fields[i - own.length] as Field
      if (i >= own.length && seen.includes(field as Field)) continue
      if (field !== undefined) seen.push(field)
      if (run.pace.isDue(0.5)) yield
      const key = own[i] ?? (field as Field).from
      const property = field ?? shape.other(key, run)
      if (property instanceof Refusal) return property.at(key)
      if (property === undefined) {
        isSame = false
        if (findsExtras) extras.push(...undeclared(object, key, keys.length))
        else if (isWatched) noteLoss(run, `${name} drops an undeclared property`)
        if (isWriting) run.dropped++
        else if (isStored && key !== Extras.storedKey) dropStored(object[key], run)
        continue
      }
      const part = i < own.length && !reorders ? object[key] : valueOfField(object, key)
      if (i >= own.length && part !== absent) run.isIrregular = true
      if (field !== undefined) run.field = key
      const { inexact } = run
      let result = property.convert(isOmitted(part) ? absent : Defaults.unmarked(part), run)
      if (result instanceof Task) result = yield result
      run.field = outer
      if (result === absent && !property.isOptional) result = new Refusal(() => "Missing key")
      if (result instanceof Refusal) return result.at(isWriting ? key : property.to)
      if (part === absent && findsExtras && field?.isFilled(run) === true) {
        extras.push({ key, after: 0, value: absent })
        run.inexact = inexact
      }
      if (run.marksDefaults && result !== absent && field?.isDefault?.(part, result, run) === true) {
        run.hasDefaults = true
        result = Defaults.marked(result)
      }
      if (result === absent && part !== absent && keepsPlaces) result = omitted
      isSame &&= i < own.length ? Object.is(result, part) && property.to === key : result === absent
      if (result === absent) continue
      keys.push(property.to)
      values.push(result)
    }
    const parts: Parts = { prototype, keys, values, extras }
    const result = isSame && extras.length === 0 ? object : yield* building(compiler, shape, parts, run)
    if (isWriting && isStored) run.lists.keep(result, keys)
    return result
  })
  return (value, run) => isStruct(value) ? convert(value, run) : expected("object")
}
