/**
 * Finds the field, union member or literal in a value that another program doesn't know, and would
 * ignore or refuse. `from` is the writer's layout (`SchemaLayout.ts`), and `to` the reader's.
 */
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import { covers } from "./SchemaChanges.ts"
import { describeType, hasTagsOf, literalText, type Node, type SchemaLayout } from "./SchemaLayout.ts"

type Of<Tag> = Extract<Node, { readonly _tag: Tag }>

/** The path from a value to its unknown part: "" for the value itself, `undefined` for none. */
type Path = string | undefined

const below = (step: string, path: Path): Path => path === undefined ? undefined : step + path

const first = <A>(all: Iterable<A>, find: (one: A, position: number) => Path): Path => {
  let position = 0
  for (const one of all) {
    const path = find(one, position++)
    if (path !== undefined) return path
  }
  return undefined
}

const isPlain = (value: unknown): value is Readonly<Record<string, unknown>> =>
  Predicate.isObject(value) && [Object.prototype, null].includes(Object.getPrototypeOf(value))

const primitives: Readonly<Record<string, string>> = {
  text: "string",
  number: "number",
  "whole number": "number",
  boolean: "boolean",
  bigint: "bigint",
  symbol: "symbol",
  nothing: "undefined",
  null: "null"
}

const natives: ReadonlyArray<readonly [type: string, is: (value: unknown) => boolean]> = [
  ["Date", Predicate.isDate],
  ["Uint8Array", Predicate.isUint8Array],
  ["Option", Option.isOption]
]

/** Returns true if `value` may belong to this member of a union. If in doubt, it returns true. */
const mayBe = ({ nodes }: SchemaLayout, member: Node, value: unknown): boolean => {
  const type = describeType(member)
  if (type === "JSON") return true
  if (value === null || typeof value !== "object") return primitives[type] === (value === null ? "null" : typeof value)
  if (Array.isArray(value)) return member._tag === "Array"
  if (isPlain(value)) return member._tag === "Struct" && hasTagsOf(nodes, member, value)
  // An instance of an unknown class may be encoded as any type, so it may be this member.
  return (natives.find(([, is]) => is(value))?.[0] ?? type) === type
}

export class UnknownParts {
  readonly #from: SchemaLayout
  readonly #to: SchemaLayout
  readonly #covered = new Map<number, boolean>()
  #pruning: "Undefined" | "All" | undefined

  /**
   * The caller must check first that `to` doesn't misread the values of `from`, because this class
   * doesn't detect that.
   */
  constructor(from: SchemaLayout, to: SchemaLayout) {
    this.#from = from
    this.#to = to
  }

  /**
   * Returns the path of the first unknown part in the encoded side of a command. If the layouts
   * differ within a value whose parts can't be inspected, such as an `Exit`, that whole value
   * counts as unknown.
   */
  find(command: unknown): string | undefined {
    return below("command", this.#walk(0, 0, command))
  }

  /**
   * Deletes the optional fields of a decoded command that are `undefined` and that `to` lacks. An
   * `undefined` field that `to` knows stays, because a handler may take it as "clear this value".
   * With `All`, it deletes every field that `to` lacks.
   */
  prune(command: unknown, fields: "Undefined" | "All" = "Undefined"): void {
    this.#pruning = fields
    try {
      this.#walk(0, 0, command)
    } finally {
      this.#pruning = undefined
    }
  }

  #walk(from: number, to: number, given: unknown): Path {
    const pair = from * this.#to.nodes.length + to
    if (!this.#covered.has(pair)) this.#covered.set(pair, covers(this.#to, this.#from, to, from))
    if (this.#covered.get(pair) === true) return undefined
    if (Redacted.isRedacted(given)) return this.#walk(from, to, Redacted.value(given)) === undefined ? undefined : ""
    const written = this.#from.nodes[from]
    const read = this.#to.nodes[to]
    if (read?._tag === "Literals") {
      if (read.values.includes(literalText(given))) return undefined
      return written?._tag === "Literals" ? ` = ${String(given)}` : ""
    }
    if (read?._tag === "Leaf") return read.type === "whole number" && Number.isSafeInteger(given) ? undefined : ""
    if (written?._tag === "Struct" && read?._tag === "Struct") return this.#struct(written, read, given)
    if (written?._tag === "Array" && read?._tag === "Array") return this.#array(written, read, given)
    if (written?._tag === "Union" && read?._tag === "Union") return this.#union(written, read, given)
    if (written?._tag !== "Generic" || read?._tag !== "Generic") return ""
    const inner = (i: number, value: unknown): Path => this.#within(written.of[i], read.of[i], value)
    if (Option.isOption(given)) return Option.isNone(given) ? undefined : inner(0, given.value)
    if (Result.isResult(given)) return Result.isSuccess(given) ? inner(0, given.success) : inner(1, given.failure)
    return ""
  }

  #within(from: number | undefined, to: number | undefined, value: unknown): Path {
    return from === undefined || to === undefined ? "" : this.#walk(from, to, value)
  }

  #struct(written: Of<"Struct">, read: Of<"Struct">, value: unknown): Path {
    if (!isPlain(value)) return ""
    const unknown = first(Object.keys(value), (key) => {
      const field = written.fields.find(({ name }) => name === key)
      if (field !== undefined) {
        const same = read.fields.find(({ id }) => id === field.id)
        const isUndefined = field.isOptional && value[key] === undefined
        const isPruned = same === undefined && (this.#pruning === "All" || (this.#pruning !== undefined && isUndefined))
        if (isPruned && Reflect.deleteProperty(value, key)) return undefined
        return below(`.${key}`, this.#within(field.node, same?.node, value[key]))
      }
      return first(
        written.rest,
        (one, i) =>
          below("[…]", one.key === read.rest[i]?.key ? this.#within(one.node, read.rest[i]?.node, value[key]) : "")
      )
    })
    return unknown ??
      first(
        read.fields,
        ({ id, isOptional, name }) =>
          isOptional || written.fields.some((one) => one.id === id && Object.hasOwn(value, one.name))
            ? undefined
            : ` without ${name}`
      )
  }

  /** Finds an unknown part in an array, or in a map or set, which is encoded as an array. */
  #array(written: Of<"Array">, read: Of<"Array">, value: unknown): Path {
    if (!Predicate.isIterable(value) || written.rest.length > 1) return ""
    const nodeAt = ({ elements, rest }: Of<"Array">, i: number): number | undefined => elements[i]?.node ?? rest[0]
    return below("[…]", first(value, (one, i) => this.#within(nodeAt(written, i), nodeAt(read, i), one)))
  }

  #union(written: Of<"Union">, read: Of<"Union">, value: unknown): Path {
    const members = written.members.filter(({ node }) => mayBe(this.#from, this.#from.nodes[node] as Node, value))
    if (members.length === 0) return ""
    return first(
      members,
      ({ key, node }) =>
        below(` { ${key} }`, this.#within(node, read.members.find((one) => one.key === key)?.node, value))
    )
  }
}
