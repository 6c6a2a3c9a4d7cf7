/**
 * Lists the checks of a schema by their *places*, which are paths such as `command.amount`. Two
 * programs can then compare their checks field by field. `SchemaLayout.ts` has only one list of all
 * checks, which can't tell a new field with a check from a new check on an old field.
 */
import * as SchemaAST from "effect/SchemaAST"
import { listChecks, listTags, resolved } from "./SchemaLayout.ts"

/** The sorted checks at each place, such as `command.items[…].cents`. */
export type CheckPlaces = Readonly<Record<string, ReadonlyArray<string>>>

/** Schemas that contain each other can have a huge number of places. The deepest are left out. */
const placesMax = 5000

interface Place {
  readonly path: string
  /** The schemas at this path. A transformation contributes both of its sides. */
  readonly schemas: ReadonlyArray<SchemaAST.AST>
  /**
   * The schemas that enclose this place. The walk through a recursive schema stops when it meets
   * one of them again.
   */
  readonly outer: ReadonlySet<SchemaAST.AST>
}

type Step = readonly [step: string, schema: SchemaAST.AST]

const isLiteral = ({ _tag }: SchemaAST.AST): boolean => _tag === "Literal" || _tag === "Enum"

const isEmpty = ({ _tag }: SchemaAST.AST): boolean => _tag === "Null" || _tag === "Undefined"

/**
 * True for a union of several types that has no checks of its own. Such a place is not compared.
 * Suppose that an earlier program had a string with a check here, and this one has a union of that
 * string and a number. The check has moved to the place of the union's member, and would seem to be
 * removed.
 */
const isMixed = (ast: SchemaAST.AST): boolean =>
  ast._tag === "Union" && ast.checks === undefined && ast.types.filter((type) => !isEmpty(type)).length > 1

/**
 * Returns the members of a union, each with the text that it adds to the path. The `A` in
 * `optional(A)` or `NullOr(A)` adds none unless it has tags, so that its checks can still be
 * compared with those of a plain `A`.
 */
const membersOf = ({ types }: SchemaAST.Union): ReadonlyArray<Step> => {
  const members = types.map(resolved).filter((type) => !isEmpty(type))
  return members.map((member) => {
    const tags = listTags(resolved(SchemaAST.toEncoded(member)))
    if (tags.length > 0) return [` { ${tags.join(", ")} }`, member]
    return [members.length === 1 || isLiteral(member) || member._tag === "Union" ? "" : ` { ${member._tag} }`, member]
  })
}

/** Returns the child schemas, each with the text that it adds to the path. That may be empty. */
const stepsOf = (ast: SchemaAST.AST): ReadonlyArray<Step> => {
  switch (ast._tag) {
    case "Objects":
      return [
        ...ast.propertySignatures.map(({ name, type }): Step => [`.${String(name)}`, type]),
        ...ast.indexSignatures.flatMap(({ parameter, type }): Array<Step> => [["[key]", parameter], ["[…]", type]])
      ]
    case "Arrays":
      return [...ast.elements.map((type, i): Step => [`[${i}]`, type]), ...ast.rest.map((type): Step => ["[…]", type])]
    case "Union":
      return membersOf(ast)
    case "Declaration":
      // A class has one type parameter, the struct of its fields, which adds nothing to the path.
      return ast.typeParameters.map((type, i, all) => [all.length === 1 ? "" : `<${i}>`, type])
    default:
      return []
  }
}

/** Returns all schemas at a place, and the places within it. */
const expand = ({ outer, path, schemas }: Place): readonly [ReadonlyArray<SchemaAST.AST>, ReadonlyArray<Place>] => {
  const here = new Set(schemas.map(resolved))
  const inner = new Map<string, Array<SchemaAST.AST>>()
  for (const ast of here) {
    for (const { to } of ast.encoding ?? []) here.add(resolved(to))
    for (const [step, part] of stepsOf(ast)) {
      if (step === "") here.add(resolved(part))
      else inner.set(step, [...inner.get(step) ?? [], part])
    }
  }
  const isRepeated = [...here].some((ast) => outer.has(ast))
  const around = new Set([...outer, ...here])
  return [
    [...here],
    isRepeated ? [] : [...inner].map(([step, parts]) => ({ path: path + step, schemas: parts, outer: around }))
  ]
}

/**
 * Returns the checks at each place. It leaves out places with literals, because the leader already
 * refuses a literal that some member doesn't know (`Agreement.ts`). With `list`, it returns other
 * facts than checks.
 */
export const of = (roots: Readonly<Record<string, SchemaAST.AST>>, list = listChecks): CheckPlaces => {
  const found: Record<string, ReadonlyArray<string>> = {}
  const places = Object.entries(roots).map(([path, ast]): Place => ({ path, schemas: [ast], outer: new Set() }))
  for (const place of places) {
    const [schemas, inner] = expand(place)
    if (!schemas.some(isLiteral) && !schemas.some(isMixed)) {
      found[place.path] = [...new Set(schemas.flatMap(list))].toSorted()
    }
    places.push(...inner.slice(0, placesMax - places.length))
  }
  return found
}
