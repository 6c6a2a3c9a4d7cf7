/**
 * Decides whether two schemas give equal states the same sorted *tree*, the plain form that servers
 * hash (`ExactState.sorter`). If so, servers can compare their states although one program has
 * added a field.
 *
 * An *outline* maps each *place* of a schema, such as `state.orders`, to its *form*: a text that
 * describes how values are written there. A form doesn't list optional fields, or primitive or
 * tagged members of unions, because adding these to a schema changes no tree until a handler uses
 * them. Two schemas are comparable if every place that both have has the same form.
 */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import { allParts, describeForHash, listTags, partsOf } from "../encoding/SchemaLayout.ts"
import { isClass, isContainer, typeOf } from "./DeclaredTypes.ts"
import { isOwnKey } from "./OwnTrees.ts"

/** Maps a short hash of each place to a short hash of its form. */
export type StateOutline = Readonly<Record<string, string>>

/**
 * A schema with more places than this gets no outline. Without a limit, a schema that reuses its
 * sub-schemas at many levels could have millions of places.
 */
const placesMax = 4000

const primitives = new Set<string>(["String", "Number", "Boolean", "BigInt", "Literal", "Enum", "Null", "Undefined"])

const shortHash = (text: string): string =>
  process.getBuiltinModule("node:crypto").createHash("sha256").update(text).digest("base64url").slice(0, 8)

/** Returns a form that changes with any edit of the schema, on either side of a transformation. */
const wholeForm = (ast: SchemaAST.AST): string =>
  JSON.stringify([
    describeForHash(Schema.make(ast)),
    describeForHash(Schema.make(SchemaAST.toType(ast))),
    allParts(ast).map((part) => [typeOf(part), part.context?.constructorDefault !== undefined])
  ])

const membersOf = (ast: SchemaAST.AST): ReadonlyArray<SchemaAST.AST> => {
  if (ast.encoding !== undefined) return [ast]
  if (ast._tag === "Suspend") return membersOf(ast.thunk())
  return ast._tag === "Union" ? ast.types.flatMap(membersOf) : [ast]
}

/**
 * Returns true for an optional field that is absent unless a handler sets it. It is false if a
 * constructor or the decoding of a snapshot may fill the field.
 */
const staysAbsent = (field: SchemaAST.PropertySignature): boolean => {
  const { type } = field
  if (!SchemaAST.isOptional(type) || type.context?.constructorDefault !== undefined || !isOwnKey(field)) return false
  if (type.encoding === undefined) return true
  const struct = Schema.make<Schema.Codec<object>>(new SchemaAST.Objects([field], []))
  const keepsEmpty = (): boolean =>
    [Schema.decodeSync(struct)({}), Schema.encodeSync(struct)({})].every((one) => Object.keys(one).length === 0)
  return Result.getOrElse(Result.try(keepsEmpty), () => false)
}

const fieldsOf = (ast: SchemaAST.AST): SchemaAST.AST => isClass(ast) ? partsOf(ast)[0] ?? ast : ast

class Outliner {
  readonly forms = new Map<string, string>()
  /** Maps the enclosing schemas to their places, so that a recursive schema can refer back. */
  readonly #open = new Map<SchemaAST.AST, string>()

  add(place: string, ast: SchemaAST.AST): void {
    if (this.forms.size > placesMax) return
    const others = membersOf(ast).filter(({ _tag, encoding }) => encoding !== undefined || !primitives.has(_tag))
    const untagged: Array<string> = []
    for (const member of others) {
      const tags = listTags(fieldsOf(member)).join()
      const taken = tags === "" || this.forms.has(`${place}|${tags}`)
      const name = taken ? `${untagged.length} ${member._tag}` : tags
      if (taken) untagged.push(name)
      this.#addMember(`${place}|${name}`, member)
    }
    this.forms.set(place, untagged.join())
  }

  #addMember(place: string, ast: SchemaAST.AST): void {
    const earlier = this.#open.get(ast)
    if (earlier !== undefined) return void this.forms.set(place, `as ${earlier}`)
    this.#open.set(ast, place)
    this.forms.set(place, `${isClass(ast) ? "class" : typeOf(ast)} ${this.#formOf(place, fieldsOf(ast))}`)
    this.#open.delete(ast)
  }

  #formOf(place: string, ast: SchemaAST.AST): string {
    const isTransparent = ast._tag === "Objects" || ast._tag === "Arrays" || isContainer(ast)
    if (ast.encoding !== undefined || !isTransparent) return wholeForm(ast)
    if (ast._tag === "Objects") return this.#structForm(place, ast)
    const parts = partsOf(ast)
    for (const [i, part] of parts.entries()) this.add(`${place}[${i}]`, part)
    if (ast._tag === "Arrays") return JSON.stringify([ast.elements.map(SchemaAST.isOptional), ast.rest.length])
    // The keys of a hash collection must have exactly the same schema. Their hashes decide the
    // order, and even an added field that is `undefined` changes a hash.
    return typeOf(ast).startsWith("Hash") ? parts.slice(0, 1).map(wholeForm).join() : ""
  }

  #structForm(place: string, { indexSignatures, propertySignatures }: SchemaAST.Objects): string {
    for (const { name, type } of propertySignatures) this.add(`${place}.${JSON.stringify(String(name))}`, type)
    for (const [i, { type }] of indexSignatures.entries()) this.add(`${place}[${i}]`, type)
    // In a struct with an index signature, optional fields count too. Declaring a field changes its
    // key in the tree, so a schema that declares it and one that covers it only by the index
    // signature write different trees.
    const fixed = propertySignatures.filter((field) => indexSignatures.length > 0 || !staysAbsent(field))
    return JSON.stringify([
      fixed.map((field) => [String(field.name), isOwnKey(field) || wholeForm(new SchemaAST.Objects([field], []))])
        .toSorted(),
      indexSignatures.map(({ parameter }) => wholeForm(parameter))
    ])
  }
}

/**
 * Returns the outline of a schema, or `undefined` if the schema is huge. Two outlines are
 * comparable only if they were made with the same `context`.
 */
export const of = (schema: Schema.Constraint, context: string): StateOutline | undefined => {
  const outliner = new Outliner()
  outliner.add("state", schema.ast)
  if (outliner.forms.size > placesMax) return undefined
  const forms = [["context", context] as const, ...outliner.forms]
  return Object.fromEntries(forms.map(([place, form]) => [shortHash(place), shortHash(form)]))
}

export const areComparable = (a: StateOutline, b: StateOutline): boolean =>
  Object.entries(a).every(([place, form]) => (b[place] ?? form) === form)
