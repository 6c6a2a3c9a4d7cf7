/**
 * Notes which fields of a payload were filled by defaults, and not by the caller. A default such as
 * a generated id differs in each call. A retry is recognized by its idempotency key and a hash of
 * its payload (`Fingerprints.ts`). That hash must leave these fields out, or the retry would be
 * refused for using the key with another payload.
 */
import type * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import type * as SchemaAST from "effect/SchemaAST"
import { allParts } from "../encoding/SchemaLayout.ts"

/** The paths of the fields, such as `/items/0/id`. */
export type Filled = ReadonlyArray<string>

/**
 * The filled fields of each payload. They are kept outside of the payload, so that checks such as
 * `isMaxProperties` don't see them.
 */
const notes = new WeakMap<object, Filled>()

/** Returns a field's default. A literal such as `_tag` never varies, so its default is ignored. */
export const defaultOf = (ast: SchemaAST.AST): Effect.Effect<unknown, unknown> | undefined =>
  ast._tag === "Literal" ? undefined : ast.context?.constructorDefault

/** Returns true if a field's default may differ in each call, unlike `Effect.succeed("EUR")`. */
export const isGenerated = (ast: SchemaAST.AST): boolean => {
  const byDefault = defaultOf(ast)
  return byDefault !== undefined && !Exit.isExit(byDefault)
}

const withDefaults = new WeakMap<SchemaAST.AST, boolean>()

/** Returns true if the schema or any part of it has a default. */
export const hasDefaults = (ast: SchemaAST.AST): boolean => {
  let has = withDefaults.get(ast)
  if (has === undefined) withDefaults.set(ast, has = allParts(ast).some(defaultOf))
  return has
}

const partOf = (value: unknown, name: PropertyKey): unknown =>
  Predicate.hasProperty(value, name) ? value[name] : undefined

const contradicts = ({ name, type }: SchemaAST.PropertySignature, made: object): boolean =>
  type._tag === "Literal" && (partOf(made, name) ?? type.literal) !== type.literal

const forEachPart = (
  ast: SchemaAST.AST,
  made: object,
  visit: (key: PropertyKey, type: SchemaAST.AST) => void
): void => {
  if (ast._tag === "Objects") {
    // Skip a member of a union that the value doesn't belong to. It may have another default for a
    // field of the same name.
    if (ast.propertySignatures.some((field) => contradicts(field, made))) return
    for (const { name, type } of ast.propertySignatures) visit(name, type)
    for (const { type } of ast.indexSignatures) for (const name of Object.keys(made)) visit(name, type)
  } else if (ast._tag === "Arrays" && Array.isArray(made)) {
    made.forEach((_, i) => {
      const type = ast.elements[i] ?? ast.rest[0]
      if (type !== undefined) visit(i, type)
    })
  }
}

/** A field that has a default, with its path and its value in one payload. */
export interface Field {
  readonly name: string
  readonly path: string
  readonly value: unknown
  readonly byDefault: Effect.Effect<unknown, unknown>
}

const collect = (found: Array<Field>, ast: SchemaAST.AST, made: unknown, given: unknown, at: string): void => {
  if (given === made || typeof made !== "object" || made === null || ast.encoding !== undefined) return
  if (ast._tag === "Union") return ast.types.forEach((type) => collect(found, type, made, given, at))
  forEachPart(ast, made, (key, type) => {
    if (!hasDefaults(type)) return
    const supplied = partOf(given, key)
    const value = partOf(made, key)
    const name = String(key)
    const path = `${at}/${name}`
    const byDefault = supplied === undefined && value !== undefined ? defaultOf(type) : undefined
    collect(found, type, value, supplied, path)
    if (byDefault !== undefined) found.push({ name, path, value, byDefault })
  })
}

/**
 * Returns the fields that defaults have filled: those that `made` has and `given` lacks. `given` is
 * the argument of the schema's constructor, and `made` is its result. Without `given`, it returns
 * all fields with a default. It doesn't look inside a transformation.
 */
export const fieldsOf = (ast: SchemaAST.AST, made: unknown, given?: unknown): ReadonlyArray<Field> => {
  const found: Array<Field> = []
  collect(found, ast, made, given, "")
  return found
}

/** Returns the paths of the fields that the constructor has added to `given`. */
export const find = (ast: SchemaAST.AST, given: unknown, made: unknown): Filled =>
  fieldsOf(ast, made, given).map(({ path }) => path)

/**
 * Returns true if the default is a constant, such as `Effect.succeed("EUR")`, and the field has a
 * different value. The caller must then have supplied it.
 */
export const departs = ({ byDefault, value }: Field): boolean =>
  Exit.isExit(byDefault) && Exit.isSuccess(byDefault) && !Equal.equals(byDefault.value, value)

/** Remembers the filled fields of a payload, and returns the payload. */
export const noted = <A extends object | void>(payload: A, filled: Filled | undefined): A => {
  if (typeof payload === "object" && filled !== undefined && filled.length > 0) notes.set(payload, filled)
  return payload
}

export const filledIn = (value: unknown): Filled | undefined => Predicate.isObject(value) ? notes.get(value) : undefined

/** Adds the procedure's tag to a payload as `_tag`, replacing any `_tag` that the payload has. */
export const tagged = (payload: object | void, _tag: string): { readonly _tag: string } =>
  noted({ ...payload, _tag }, filledIn(payload))

/** The extra field in which an RPC client, such as a browser, sends the paths of filled fields. */
export const listName = "~filled"

/**
 * Removes the field `listName` from a received payload, and remembers its paths. Any caller can
 * write that list, so a path counts only if a default can have produced its value. Otherwise a
 * caller could list the field `amount` of a payment, and a payment of another amount would pass as
 * a retry.
 */
export const received = (ast: SchemaAST.AST, payload: { readonly [listName]?: Filled } | undefined): object => {
  const { [listName]: list, ...fields } = payload ?? {}
  if (list === undefined) return fields
  const claimed = new Set(list)
  const filled = fieldsOf(ast, fields).filter((field) => claimed.has(field.path) && !departs(field))
  return noted(fields, filled.map(({ path }) => path))
}
