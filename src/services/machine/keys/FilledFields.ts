/** Notes the fields of a payload that defaults have filled, which its fingerprint leaves out. */
import type * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import type * as SchemaAST from "effect/SchemaAST"

/** The paths of the fields, such as `/items/0/id`. */
export type Filled = ReadonlyArray<string>

/** A field of the payload would not do, because checks such as `isMaxProperties` would count it. */
const notes = new WeakMap<object, Filled>()

/** Ignores the default of a tag, which never differs. */
export const defaultOf = (ast: SchemaAST.AST): Effect.Effect<unknown, unknown> | undefined =>
  ast._tag === "Literal" ? undefined : ast.context?.constructorDefault

const partOf = (value: unknown, name: PropertyKey): unknown =>
  Predicate.hasProperty(value, name) ? value[name] : undefined

const contradicts = ({ name, type }: SchemaAST.PropertySignature, made: object): boolean =>
  type._tag === "Literal" && (partOf(made, name) ?? type.literal) !== type.literal

const partsOf = (ast: SchemaAST.AST, made: object): ReadonlyArray<readonly [PropertyKey, SchemaAST.AST]> => {
  if (ast._tag === "Objects") {
    // Another member of a union may give the same field another default.
    if (ast.propertySignatures.some((field) => contradicts(field, made))) return []
    return [
      ...ast.propertySignatures.map(({ name, type }) => [name, type] as const),
      ...ast.indexSignatures.flatMap(({ type }) => Object.keys(made).map((name) => [name, type] as const))
    ]
  }
  if (ast._tag !== "Arrays" || !Array.isArray(made)) return []
  return made.flatMap((_, i) => {
    const type = ast.elements[i] ?? ast.rest[0]
    return type === undefined ? [] : [[i, type] as const]
  })
}

/** A field that has a default. */
export interface Field {
  readonly name: string
  readonly path: string
  readonly value: unknown
  readonly byDefault: Effect.Effect<unknown, unknown>
}

/**
 * Returns the fields with a default that `made` has, but not `given`, from which it was
 * constructed. Without `given`, it returns all of them. It ends at a transformation.
 */
export const fieldsOf = (ast: SchemaAST.AST, made: unknown, given?: unknown, at = ""): ReadonlyArray<Field> => {
  if (given === made || typeof made !== "object" || made === null || ast.encoding !== undefined) return []
  if (ast._tag === "Union") return ast.types.flatMap((type) => fieldsOf(type, made, given, at))
  return partsOf(ast, made).flatMap(([key, type]) => {
    const supplied = partOf(given, key)
    const value = partOf(made, key)
    const name = String(key)
    const path = `${at}/${name}`
    const byDefault = supplied === undefined && value !== undefined ? defaultOf(type) : undefined
    const inner = fieldsOf(type, value, supplied, path)
    return byDefault === undefined ? inner : inner.concat({ name, path, value, byDefault })
  })
}

/** Compares a payload with the result of its constructor. */
export const find = (ast: SchemaAST.AST, given: unknown, made: unknown): Filled =>
  fieldsOf(ast, made, given).map(({ path }) => path)

/** True if the default is a constant, such as `Effect.succeed("EUR")`, and the value is another. */
export const departs = ({ byDefault, value }: Field): boolean =>
  Exit.isExit(byDefault) && Exit.isSuccess(byDefault) && !Equal.equals(byDefault.value, value)

/** Returns the same payload. */
export const noted = <A extends object | void>(payload: A, filled: Filled | undefined): A => {
  if (typeof payload === "object" && filled !== undefined && filled.length > 0) notes.set(payload, filled)
  return payload
}

export const filledIn = (value: unknown): Filled | undefined => Predicate.isObject(value) ? notes.get(value) : undefined

/** Returns the request of a constructed payload, which can't choose another procedure. */
export const tagged = (payload: object | void, _tag: string): { readonly _tag: string } =>
  noted({ ...payload, _tag }, filledIn(payload))

/** The field in which a payload has the paths on its way from a browser. */
export const listName = "~filled"

/**
 * Turns that field into a note. Anybody can write the list, so it counts only for values that a
 * default can have given. Otherwise a payment of another amount would pass as a repetition.
 */
export const received = (ast: SchemaAST.AST, payload: { readonly [listName]?: Filled } | undefined): object => {
  const { [listName]: list, ...fields } = payload ?? {}
  if (list === undefined) return fields
  const claimed = new Set(list)
  const filled = fieldsOf(ast, fields).filter((field) => claimed.has(field.path) && !departs(field))
  return noted(fields, filled.map(({ path }) => path))
}
