/** Notes the fields of a payload that defaults have filled, which its fingerprint leaves out. */
import type * as Effect from "effect/Effect"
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

const partsOf = (ast: SchemaAST.AST, made: object): ReadonlyArray<readonly [PropertyKey, SchemaAST.AST]> => {
  if (ast._tag === "Objects") {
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

/** Compares a payload with the result of its constructor. It ends at a transformation. */
export const find = (ast: SchemaAST.AST, given: unknown, made: unknown, path = ""): Filled => {
  if (given === made || typeof made !== "object" || made === null || ast.encoding !== undefined) return []
  if (ast._tag === "Union") return ast.types.flatMap((type) => find(type, given, made, path))
  return partsOf(ast, made).flatMap(([name, type]) => {
    const supplied = partOf(given, name)
    const value = partOf(made, name)
    const inner = `${path}/${String(name)}`
    if (supplied !== undefined) return find(type, supplied, value, inner)
    return value !== undefined && defaultOf(type) !== undefined ? [inner] : []
  })
}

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

/** Turns that field into a note. */
export const received = (payload: { readonly [listName]?: Filled } | undefined): object => {
  const { [listName]: filled, ...fields } = payload ?? {}
  return noted(fields, filled)
}
