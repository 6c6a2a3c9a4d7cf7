/**
 * Finds the parts of an instance that its `Schema.Class` doesn't declare, and that a snapshot would
 * therefore lose. It runs no constructor or getter, because these could change the state. It
 * can't see private fields.
 */
import { memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import { changed } from "../encoding/SchemaLayout.ts"
import { type Convert, noteLoss } from "./Conversion.ts"

const isEnumerable = (object: object, key: string): boolean => Object.prototype.propertyIsEnumerable.call(object, key)

export const holdsData = (object: object, key: PropertyKey): boolean => {
  const value: unknown = Object.getOwnPropertyDescriptor(object, key)?.value
  return value !== undefined && typeof value !== "function"
}

export const watchedClass = (name: string, ast: SchemaAST.AST, convert: Convert): Convert => {
  const fields = ast.encoding?.[0].to
  if (fields?._tag !== "Objects") return convert
  const { indexSignatures, propertySignatures } = fields
  const declared = new Set(propertySignatures.map((field) => field.name))
  const isInstance = Schema.is(Schema.make(changed(ast, { encoding: undefined, checks: undefined })))
  const dropped = (key: PropertyKey): string =>
    `${name} drops its field ${String(key)}, unless its constructor restores it: declare it, or use a getter`
  const isSubclass = memoize((prototype: object): boolean => {
    // Test whether an instance of the parent class would already pass the schema. If so, the
    // value's class is a subclass of the schema's class. Effect's test also accepts any object that
    // has the class's marker property. The proxy hides that property, so that only `instanceof`
    // decides.
    const ofParent: unknown = new Proxy(Object.create(Object.getPrototypeOf(prototype)), { has: () => false })
    return isInstance(ofParent)
  })
  return (value, run) => {
    if (!run.notesLosses || !isInstance(value)) return convert(value, run)
    const object = value as object
    if (isSubclass(Object.getPrototypeOf(object) ?? Object.prototype)) {
      noteLoss(run, `an instance of a subclass becomes a ${name}`)
    }
    if (indexSignatures.length > 0) return convert(value, run)
    // For an error, look only at enumerable fields. Every error has others, such as its stack.
    for (const key of object instanceof Error ? Object.keys(object) : Reflect.ownKeys(object)) {
      const isExtra = run.extras !== undefined && typeof key === "string" && isEnumerable(object, key)
      if (!declared.has(key) && !isExtra && holdsData(object, key)) noteLoss(run, dropped(key))
    }
    return convert(value, run)
  }
}
