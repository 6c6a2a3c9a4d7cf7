/**
 * Carries the *extras* of a struct or a class through a conversion. Extras are the properties that
 * the schema doesn't declare, and the optional fields that are absent although a default would fill
 * them. A snapshot stores them beside the declared fields (`ExtraValues.ts`), so that a restart
 * doesn't change the object, and a later schema can still read those fields.
 *
 * A program's transformation must not see extras, because it would encode them without their types.
 * So on its encoded side, an object holds its extras under a symbol.
 */
import type * as SchemaAST from "effect/SchemaAST"
import { absent, type Convert, type Extra, inSlices, Refusal, type Run, Task } from "./Conversion.ts"
import { isExact } from "./Copies.ts"
import type { Properties } from "./Tree.ts"

/** The key of the extras in a stored struct. No field has it, because an id is a number. */
export const storedKey = "\0+"

const carriedKey = Symbol("extras")

export const carriedBy = (object: object): ReadonlyArray<Extra> | undefined => Reflect.get(object, carriedKey)

export const carrying = (object: object, extras: ReadonlyArray<Extra>): object =>
  Object.assign(object, { [carriedKey]: extras })

/** Puts extras back among the keys and values of a struct, and removes the absent fields. */
export const insert = (keys: Array<string>, values: Array<unknown>, extras: ReadonlyArray<Extra>): void => {
  // A default may have filled a field of the same name.
  for (const { key } of extras) {
    const filled = keys.indexOf(key)
    if (filled === -1) continue
    keys.splice(filled, 1)
    values.splice(filled, 1)
  }
  for (const [count, { after, key, value }] of extras.filter((extra) => extra.value !== absent).entries()) {
    keys.splice(after + count, 0, key)
    values.splice(after + count, 0, value)
  }
}

/**
 * Tells `convert` whether its value is on the encoded side of a program's transformation. There, an
 * undeclared property is no extra, because the program may omit it on purpose, such as a secret.
 */
export const onSide = (isEncoded: boolean, convert: Convert): Convert => {
  const marked = inSlices(function*(value, run) {
    run.isEncoded = isEncoded
    let result = convert(value, run)
    if (result instanceof Task) result = yield result
    run.isEncoded = !isEncoded
    return result
  })
  return (value, run) =>
    run.extras === undefined || run.isEncoded === isEncoded || typeof value !== "object"
      ? convert(value, run)
      : marked(value, run)
}

/** Sets an undeclared field of a new instance to the value that the stored instance had. */
function* restore(instance: object, key: string, value: unknown, run: Run): Generator<undefined, void> {
  const own = Object.getOwnPropertyDescriptor(instance, key)
  // A later release may have replaced the field with a getter or a method.
  if (own === undefined && key in instance) return
  // Prefer the constructor's value, which may share objects with other fields.
  if (own !== undefined && (yield* isExact(own.value, value, run))) return
  Reflect.defineProperty(instance, key, { value, writable: true, enumerable: true, configurable: true })
}

/**
 * Lets `construct` build an instance from the declared fields, and then adds the others. Adding
 * them earlier would fail, because the initializers of the class would overwrite them.
 */
export const constructing = (fields: SchemaAST.AST, construct: Convert): Convert => {
  if (fields._tag !== "Objects" || fields.indexSignatures.length > 0) return construct
  const names = new Set(fields.propertySignatures.map(({ name }) => name))
  const isUndeclared = (key: string): boolean => !names.has(key)
  const withExtras = inSlices(function*(given, run) {
    const entries = Object.entries(given as Properties)
    const instance = construct(Object.fromEntries(entries.filter(([key]) => names.has(key))), run)
    if (instance instanceof Refusal) return instance
    for (const [key, value] of entries) if (isUndeclared(key)) yield* restore(instance as object, key, value, run)
    return instance
  })
  return (given, run) =>
    run.extras !== undefined && given !== absent && Object.keys(given as object).some(isUndeclared)
      ? withExtras(given, run)
      : construct(given, run)
}
