/**
 * Writes and reads instances of `Schema.Class` as structs of their fields. Constructors run only
 * after all bytes are read. The reason is that the fast codec (`PlainCodec.ts`) may give up
 * halfway. Effect then decodes the value again, so a constructor that had already run would run
 * twice.
 */
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { type Coder, declined } from "./Parts.ts"
import { js } from "./Source.ts"

type Check = (value: unknown) => boolean

export interface Class {
  readonly struct: SchemaAST.Objects
  readonly isInstance: Check
  readonly make: (fields: unknown) => unknown
}

/**
 * Describes the class that a schema stands for. Returns `undefined` if the schema is not a class,
 * or has any transformation besides the constructor.
 */
export const classOf = (ast: SchemaAST.AST): Class | undefined => {
  const describe = ast.annotations?.["~constructor"]
  if (ast._tag !== "Declaration" || ast.encoding?.length !== 1 || typeof describe !== "function") return undefined
  const { isConstructed, link }: { isConstructed?: Check; link?: SchemaAST.Link } = describe(ast.typeParameters)
  const [{ to, transformation }] = ast.encoding
  if (isConstructed === undefined || transformation !== link?.transformation) return undefined
  if (transformation._tag !== "Transformation" || transformation.decode._tag !== "Transform") return undefined
  if (to._tag !== "Objects" || SchemaAST.isOptional(to) !== SchemaAST.isOptional(ast)) return undefined
  return { struct: to, isInstance: isConstructed, make: transformation.decode.transform }
}

let pendings = 0

/** Returns a number that changes with each `Pending`. A value without any needs no `construct`. */
export const pendingCount = (): number => pendings

/** Stands in for an instance in a decoded value, until its constructor may run. */
class Pending {
  readonly of: Class
  readonly fields: object

  constructor(of: Class, fields: object) {
    this.of = of
    this.fields = fields
    pendings = pendings + 1 | 0
  }
}

export const instance = (of: Class, { read, write }: Coder): Coder => ({
  write: js`if (!${of.isInstance}(value)) return -1; ${write}`,
  read: js`${read} value = new ${Pending}(${of}, value);`
})

/** Replaces each `Pending` with its instance, in the order in which Effect would construct them. */
const built = (value: object): unknown => {
  if (value instanceof Pending) {
    if (built(value.fields) === declined) return declined
    const made = value.of.make(value.fields)
    return value.of.isInstance(made) ? made : declined
  }
  const outer = value as Record<string | number, unknown>
  const keys = Array.isArray(value) ? undefined : Object.keys(value)
  const { length } = keys ?? value as ReadonlyArray<unknown>
  for (let i = 0; i < length; i++) {
    const key = keys?.[i] ?? i
    const inner = outer[key]
    if (typeof inner !== "object" || inner === null || inner instanceof Uint8Array) continue
    const made = built(inner)
    if (made === declined) return declined
    if (made !== inner) outer[key] = made
  }
  return value
}

const rethrow = (thrown: unknown): never => {
  throw thrown
}

/**
 * Runs the constructors in a decoded value. If a constructor throws, this function throws the same
 * error as Effect's decoder would.
 */
export const construct = (value: object): unknown => {
  try {
    return built(value)
  } catch (thrown) {
    const throwing = SchemaTransformation.transform<unknown, unknown>({ decode: rethrow, encode: rethrow })
    return Schema.decodeSync(Schema.Unknown.pipe(Schema.decodeTo(Schema.Unknown, throwing)))(thrown)
  }
}
