/**
 * Marks the fields of a snapshot whose value is their default. A later program that has removed
 * such a field then knows that dropping it loses no data. The value is stored all the same, because
 * a later program may have another default.
 *
 * ```
 * marked field = Box "Default" of its tree
 * ```
 */
import * as SchemaAST from "effect/SchemaAST"
import * as SlicedWork from "../../scheduling/SlicedWork.ts"
import { isPlain } from "../json/JsonDraft.ts"
import { absent, atOnce, type Compiler, complete, Refusal, type Run } from "./Conversion.ts"
import { Block, Box, type Properties } from "./Tree.ts"

const defaultType = "Default"

export const marked = (tree: unknown): Box => new Box(defaultType, tree)

export const isMarked = (tree: unknown): tree is Box => tree instanceof Box && tree.type === defaultType

export const unmarked = (tree: unknown): unknown => isMarked(tree) ? tree.value : tree

const hasOnlyProperties = (tree: unknown): tree is Properties =>
  typeof tree === "object" && tree !== null &&
  (isPlain(tree) || tree instanceof Box || tree instanceof Block || tree instanceof Uint8Array)

/**
 * Compares the stored form of a default, `small`, with that of a field's value, `tree`. It walks
 * the keys of `small`, because `tree` may be most of the state.
 */
const isSame = (small: unknown, tree: unknown, run: Run): boolean => {
  if (!hasOnlyProperties(small) || !hasOnlyProperties(tree)) return Object.is(small, tree)
  if (Object.getPrototypeOf(small) !== Object.getPrototypeOf(tree)) return false
  const keys = Object.keys(small)
  const size = Array.isArray(tree) || tree instanceof Uint8Array ? tree.length : run.lists.count(tree)
  return keys.length === size && keys.every((key) => Object.hasOwn(tree, key) && isSame(small[key], tree[key], run))
}

/** Returns the value that reading gives a field of this type if it is absent, or `absent`. */
export const fillingOf = (writer: Compiler, type: SchemaAST.AST, run: Run): unknown => {
  const struct = new SchemaAST.Objects([new SchemaAST.PropertySignature("value", type)], [])
  try {
    const read = atOnce({ ...writer, isWriting: false }, struct)({}, run) as Refusal | { readonly value?: unknown }
    return read instanceof Refusal || !("value" in read) ? absent : read.value
  } catch {
    // A default that throws must not prevent snapshots.
    return absent
  }
}

/** Returns the stored form of the field's default, or `absent` if the field has no default. */
const defaultOf = (writer: Compiler, type: SchemaAST.AST, run: Run): unknown => {
  const value = fillingOf(writer, type, run)
  try {
    return value === absent ? absent : SlicedWork.finish(complete(writer.of(type), value, { ...run }))
  } catch {
    // Nor must a default that can't be written.
    return absent
  }
}

export type Test = (value: unknown, tree: unknown, run: Run) => boolean

/** Returns a function that tells whether a field of this type is to be marked as a default. */
export const test = (writer: Compiler, type: SchemaAST.AST): Test => {
  if (!SchemaAST.isOptional(SchemaAST.toEncoded(type))) return () => false
  // An optional field that is `undefined` normally needs no mark. But a field of
  // `Schema.optionalKey` refuses `undefined`, so the snapshot stores that value in a `Box` for
  // refused values (`ExactState.ts`). A later program would take the box for data unless it is
  // marked.
  if (type.encoding === undefined) return (value, tree) => value === undefined && tree !== undefined
  let known: { tree: unknown; readonly usesBlocks: Run["usesBlocks"] } | undefined
  return (_, tree, run) => {
    if (known === undefined || known.usesBlocks !== run.usesBlocks) {
      // Set a placeholder first. The default of a recursive schema may contain this same field, and
      // computing it would otherwise never end.
      known = { tree: absent, usesBlocks: run.usesBlocks }
      known.tree = defaultOf(writer, type, run)
    }
    return isSame(known.tree, tree, run)
  }
}
