/**
 * Compares two versions of a schema to find out whether the new one (the *reader*) can read bytes
 * that the old one (the *writer*) wrote.
 */
import * as FixedWidths from "./FixedWidths.ts"
import {
  behindWrapper,
  describeType,
  type Node,
  orderedMapOf,
  type SchemaLayout,
  withoutWidths
} from "./SchemaLayout.ts"
import { isSame } from "./SchemaNotes.ts"

/** The first change of each kind, as text for an error message. */
export interface Changes {
  /** The new schema may silently decode the bytes to a different value. */
  readonly misread: string | undefined
  /** The new schema does not know a field, a union member or a literal, and may ignore it. */
  readonly lost: string | undefined
  /** The new schema may refuse a value, because of a required field or a new check. */
  readonly refused: string | undefined
}

type Struct = Extract<Node, { readonly _tag: "Struct" }>
type Union = Extract<Node, { readonly _tag: "Union" }>
type Sequence = Extract<Node, { readonly _tag: "Array" }>

const isScalar = (node: Node): node is Extract<Node, { readonly _tag: "Leaf" | "Literals" }> =>
  node._tag === "Leaf" || node._tag === "Literals"

const widthOf = (node: Node): FixedWidths.Width | undefined => node._tag === "Leaf" ? node.width : undefined

/**
 * Returns advice if a union member only seems to be gone. A field with a single literal, such as
 * `kind: "a"`, counts as part of the member's tag. If the new schema allows a second literal there,
 * the tag changes, and the old member is no longer found.
 */
const literalAdvice = (key: string, { members }: Union): string =>
  members.some((member) => member.key.split(", ").every((tag) => key.split(", ").includes(tag)))
    ? "; a field with one literal is stored as a part of the tag, "
      + "so a second literal needs a new version with a conversion, such as (old) => old"
    : ""

class Comparison {
  misread: string | undefined
  lost: string | undefined
  refused: string | undefined
  /** Describes a member of a union that the reader lacks. It also counts as `lost`. */
  lostMember: string | undefined
  /** Like `lostMember`, but in an optional field or a record, where decoding skips the value. */
  skippedMember: string | undefined
  /** Describes a field that the reader requires and the writer lacks, outside of any union. */
  missing: string | undefined
  /** Like `missing`, but the field may also be within a member of a union. */
  missingAnywhere: string | undefined
  /**
   * Describes a `SortedMap` or `Table` that replaces another collection, or the reverse. Such a
   * change also counts as `misread`.
   */
  reordered: string | undefined
  #unionDepth = 0
  readonly #from: SchemaLayout
  readonly #to: SchemaLayout
  readonly #seen = new Set<string>()

  constructor(from: SchemaLayout, to: SchemaLayout) {
    this.#from = from
    this.#to = to
  }

  /**
   * `isField` is true if the value is a direct field of a struct. Only there does the encoding
   * distinguish whole numbers from other numbers.
   */
  compare(from: number, to: number, path: string, isField: boolean): void {
    const pair = `${from} ${to} ${isField} ${this.#unionDepth > 0}`
    const written = this.#from.nodes[from]
    const read = this.#to.nodes[to]
    if (this.#seen.has(pair) || written === undefined || read === undefined) return
    this.#seen.add(pair)
    if (isScalar(written) && isScalar(read)) return this.#scalars(written, read, path, isField)
    if (written._tag === "Struct" && read._tag === "Struct") return this.#structs(written, read, path)
    if (written._tag === "Array" && read._tag === "Array") return this.#arrays(written, read, path)
    if (written._tag === "Union" && read._tag === "Union") return this.#unions(written, read, path)
    if (written._tag === "Generic" && read._tag === "Generic" && written.type === read.type) {
      return written.of.forEach((of, i) => this.compare(of, read.of[i] ?? of, path, false))
    }
    this.misread ??= `${path} was of type ${describeType(written)} and is of type ${describeType(read)}`
  }

  #haveSameWidth(written: Node, read: Node): boolean {
    const before = widthOf(written)
    const after = widthOf(read)
    if (before === undefined) return after === undefined || FixedWidths.mayHide(this.#from, after, this.#to)
    return after === undefined ? FixedWidths.mayHide(this.#to, before, this.#from) : before === after
  }

  #scalars(written: Node, read: Node, path: string, isField: boolean): void {
    const before = describeType(written)
    const after = describeType(read)
    const areNumbers = [before, after].every((type) => type === "number" || type === "whole number")
    if (!this.#haveSameWidth(written, read) || (before !== after && !(areNumbers && isField))) {
      this.misread ??= `${path} was of type ${widthOf(written) ?? before} and is of type ${widthOf(read) ?? after}`
    } else if (after === "whole number" && before !== after) {
      this.refused ??= `${path} now accepts only whole numbers`
    }
    if (read._tag !== "Literals") return
    const gone = written._tag === "Literals" ? written.values.filter((value) => !read.values.includes(value)) : []
    if (gone.length > 0) this.lost ??= `${path} no longer accepts ${gone.join(", ")}`
    else if (written._tag !== "Literals") this.refused ??= `${path} now accepts only ${read.values.join(", ")}`
  }

  #noteSkipped(from: number, to: number, path: string): void {
    const written = this.#from.nodes[from]
    const read = this.#to.nodes[to]
    if (written?._tag !== "Union" || read?._tag !== "Union") return
    const gone = written.members.find(({ key }) => key !== "nothing" && read.members.every((one) => one.key !== key))
    if (gone !== undefined) this.skippedMember ??= `the union ${path} no longer has the member { ${gone.key} }`
  }

  #structs(written: Struct, read: Struct, path: string): void {
    for (const field of written.fields) {
      const same = read.fields.find(({ id }) => id === field.id)
      const place = `${path}.${field.name}`
      if (same === undefined) {
        this.lost ??= `${place} was removed`
        continue
      }
      if (field.isOptional && !same.isOptional) this.refused ??= `${place} is now required`
      if (same.isOptional) this.#noteSkipped(field.node, same.node, place)
      this.compare(field.node, same.node, place, true)
    }
    const added = read.fields.filter(({ id }) => written.fields.every((field) => field.id !== id))
    const required = added.find((field) => !field.isOptional)
    if (required !== undefined) this.refused ??= `${path}.${required.name} is new and required`
    if (required !== undefined && this.#unionDepth === 0) this.missing ??= `${path}.${required.name} is missing`
    if (required !== undefined) this.missingAnywhere ??= `${path}.${required.name} is missing`
    if (added.length > 0 && written.rest.length > 0) {
      this.misread ??= `${path}.${added[0]?.name} is now a field and was a key of an index signature`
    }
    if (written.rest.length > read.rest.length) this.lost ??= `${path} no longer has an index signature`
    written.rest.forEach(({ key, node }, i) => {
      const same = read.rest[i]
      if (same === undefined) return
      if (same.key !== key) this.refused ??= `the keys of ${path} have another type`
      this.#noteSkipped(node, same.node, `${path}[…]`)
      this.compare(node, same.node, `${path}[…]`, false)
    })
  }

  #arrays(written: Sequence, read: Sequence, path: string): void {
    // The bytes fit, but handlers would see the entries in another order than on the other servers.
    if (orderedMapOf(written) !== orderedMapOf(read)) {
      const kindOf = (node: Sequence): string => orderedMapOf(node) ?? "a HashMap or another collection"
      this.reordered ??= `${path} was ${kindOf(written)} and is ${kindOf(read)}, which has another order`
      this.misread ??= this.reordered
    }
    const shapeOf = ({ elements, rest }: Sequence) =>
      JSON.stringify([elements.map((one) => one.isOptional), rest.length])
    if (shapeOf(written) !== shapeOf(read)) {
      this.misread ??= `the elements of ${path} have changed`
      return
    }
    written.elements.forEach(({ node }, i) =>
      this.compare(node, read.elements[i]?.node ?? node, `${path}[${i}]`, false)
    )
    written.rest.forEach((node, i) => this.compare(node, read.rest[i] ?? node, `${path}[…]`, false))
  }

  #unions(written: Union, read: Union, path: string): void {
    this.#unionDepth++
    for (const { key, node } of written.members) {
      const same = read.members.find((member) => member.key === key)
      if (same !== undefined) this.compare(node, same.node, `${path} { ${key} }`, false)
      else {
        this.lostMember ??= `the union ${path} no longer has the member { ${key} }${literalAdvice(key, read)}`
        this.lost ??= this.lostMember
      }
    }
    this.#unionDepth--
    const order = (union: Union, other: Union) =>
      union.members.map(({ key }) => key).filter((key) => other.members.some((member) => member.key === key)).join()
    // An untagged member may also match values of tagged members. Then the first match wins, so the
    // order matters.
    const isAmbiguous = read.members.some(({ key }) => ["struct", "array", "JSON"].includes(key)) &&
      read.members.length > 1
    if (isAmbiguous && order(written, read) !== order(read, written)) {
      this.misread ??= `the members of the union ${path} are in another order`
    }
  }

  checks(): void {
    const left = [...this.#from.checks]
    for (const check of this.#to.checks) {
      if (check === behindWrapper) continue
      const at = left.indexOf(check)
      if (at === -1) this.refused ??= `there is a new check: ${check}`
      else left.splice(at, 1)
    }
  }
}

/**
 * Compares the writer's schema with the reader's. `name` stands for the whole value in messages.
 * `root` is the writer's node for the whole value.
 */
export const between = (from: SchemaLayout, to: SchemaLayout, name: string, root = 0): Changes => {
  const comparison = new Comparison(from, to)
  comparison.compare(root, 0, name, false)
  comparison.checks()
  const { lost, misread, refused } = comparison
  return { lost, misread, refused }
}

/** True if `stored` describes the same schema as `present`, although it may lack the widths. */
export const isUnchanged = (stored: SchemaLayout, present: SchemaLayout): boolean =>
  isSame(stored, present) || (stored.hasWidths !== true && isSame(stored, withoutWidths(present)))

/**
 * Returns a reason to refuse a stored value if it gets shorter when it is read and written again.
 * A value gets shorter if the program has removed a number's fixed width. `between` misses that
 * change if the stored layout records no widths.
 */
export const unrecordedWidth = (stored: SchemaLayout, present: SchemaLayout): string | undefined =>
  FixedWidths.areInDoubt(stored) && !isUnchanged(stored, present)
    ? "a number seems to have changed its fixed width, such as SchemaBinary.int32"
    : undefined

/**
 * Describes a change that makes the reader misread values, or a field outside of any union that the
 * reader requires and the writer lacks. Other changes, such as a new check, are ignored.
 */
export const obstacle = (from: SchemaLayout, to: SchemaLayout, name: string): string | undefined => {
  const comparison = new Comparison(from, to)
  comparison.compare(0, 0, name, false)
  return comparison.misread ?? comparison.missing
}

/**
 * Describes a part of the state that is a `SortedMap` or `Table` in one schema and another
 * collection in the other, if there is one. Handlers would see its entries in different orders.
 */
export const reordering = (from: SchemaLayout, to: SchemaLayout): string | undefined => {
  const comparison = new Comparison(from, to)
  comparison.compare(0, 0, "state", false)
  return comparison.reordered
}

/** Describes a member of a union that the reader lacks, and would read as an absent value. */
export const skippedMember = (from: SchemaLayout, to: SchemaLayout, name: string): string | undefined => {
  const comparison = new Comparison(from, to)
  comparison.compare(0, 0, name, false)
  return comparison.skippedMember
}

/** Maps the `_tag` of each member of a union to the member's node. */
const membersIn = ({ nodes }: SchemaLayout): ReadonlyMap<string, number> =>
  new Map((nodes[0]?._tag === "Union" ? nodes[0].members : []).flatMap(({ key, node }) => {
    const tag = /^_tag: (.*) \(string\)$/.exec(key)?.[1]
    return tag === undefined ? [] : [[tag, node] as const]
  }))

/** Maps each procedure of a `Machine` to the layout node of its result (`Procedures.ts`). */
const resultsIn = (layout: SchemaLayout): ReadonlyMap<string, number> =>
  new Map([...membersIn(layout)].flatMap(([tag, node]) => {
    const member = layout.nodes[node]
    const value = member?._tag === "Struct" && member.fields.length === 2 ? member.fields[1] : undefined
    return value?.name === "value" ? [[tag, value.node] as const] : []
  }))

export interface MemberChanges extends Pick<Comparison, "lostMember" | "misread"> {
  readonly tag: string
  /** True if the reader lacks the whole member. */
  readonly isGone: boolean
}

/** Lists the members of a `Machine`'s results that the reader may misread, or read only in part. */
export const byTag = (from: SchemaLayout, to: SchemaLayout): ReadonlyArray<MemberChanges> => {
  const read = membersIn(to)
  return [...membersIn(from)].flatMap(([tag, node]) => {
    const comparison = new Comparison(from, to)
    comparison.compare(node, read.get(tag) ?? -1, tag, false)
    const { lost, lostMember, misread } = comparison
    const isGone = !read.has(tag)
    return isGone || (misread ?? lost) !== undefined ? [{ tag, isGone, lostMember, misread }] : []
  })
}

/** Returns the procedures that have a result in the layout `from`, but none in `to`. */
export const unknownProcedures = (from: SchemaLayout, to: SchemaLayout): ReadonlySet<string> => {
  const read = resultsIn(to)
  return new Set([...resultsIn(from).keys()].filter((tag) => read.size > 0 && !read.has(tag)))
}

/**
 * Finds the procedures whose results lack a field that the reader requires. Maps the name of each
 * to a description of the missing field.
 */
export const obstaclesByProcedure = (from: SchemaLayout, to: SchemaLayout): ReadonlyMap<string, string> => {
  const read = resultsIn(to)
  return new Map([...resultsIn(from)].flatMap(([tag, node]) => {
    const comparison = new Comparison(from, to)
    comparison.compare(node, read.get(tag) ?? -1, "result", true)
    return comparison.missingAnywhere === undefined ? [] : [[tag, comparison.missingAnywhere] as const]
  }))
}

/**
 * Returns true if the reader knows every field, member and literal of the writer. It ignores
 * checks. `read` and `written` choose the nodes to compare; 0 is the whole schema.
 */
export const covers = (reader: SchemaLayout, writer: SchemaLayout, read = 0, written = 0): boolean => {
  const comparison = new Comparison(writer, reader)
  // A change from whole numbers to any numbers is compatible only in a field of a struct. Here it
  // is unknown whether an inner node is such a field, so assume that it is. If it isn't, this call
  // misses an incompatible change, but the comparison of the whole layouts finds it.
  comparison.compare(written, read, "", written > 0)
  return areNone(comparison)
}

/** True if the reader decodes every value exactly as it was written. */
export const areNone = ({ lost, misread, refused }: Changes): boolean => (misread ?? lost ?? refused) === undefined
