import { assert, describe, it } from "@effect/vitest"
import { parseAst } from "rolldown/parseAst"
import { type ESTree, Visitor } from "rolldown/utils"
import { assertNone, code, read } from "./tree.ts"

/** Returns true for `[a, b] = [x, y]`, which builds an array only to take it apart. */
const isPacked = (target: ESTree.Node, value: ESTree.Expression | null): boolean =>
  value?.type === "TSAsExpression"
    ? isPacked(target, value.expression)
    : target.type === "ArrayPattern" && value?.type === "ArrayExpression" &&
      value.elements.every((element) => element?.type !== "SpreadElement")

const findingsIn = (file: string, text: string): ReadonlyArray<string> => {
  const findings: Array<string> = []
  // The head of a loop has room for only one statement.
  const allowed = new Set<ESTree.Node | null>()
  const report = (node: ESTree.Node, advice: string): void => {
    if (!allowed.has(node)) findings.push(`${file}:${text.slice(0, node.start).split("\n").length} ${advice}`)
  }
  // The tree has the same statements without the fields for types, and is built faster.
  const program = parseAst(text, { lang: file.endsWith(".tsx") ? "tsx" : "ts", astType: "js" })
  new Visitor({
    ForStatement: ({ init, update }) => void allowed.add(init).add(update),
    SequenceExpression: (node) => report(node, "write statements instead of a comma expression"),
    VariableDeclaration: (node) => {
      if (node.declarations.length > 1 || node.declarations.some(({ id, init }) => isPacked(id, init))) {
        report(node, "write one declaration per line")
      }
    },
    AssignmentExpression: (node) => {
      if (isPacked(node.left, node.right)) report(node, "write one assignment per line")
    }
  }).visit(program)
  return findings
}

describe("packed code", () => {
  it.each([
    ["const [a, b] = [1, 2]", 1],
    ["const [a, b] = [1, 2] as const", 1],
    ["let a = 1, b = 2", 1],
    ["[a, b] = [1, 2]", 1],
    ["const next = () => (count++, true)", 1],
    ["const [a, b] = pair", 0],
    ["const [first] = [...all]", 0],
    ["for (let i = 0, j = 9; i < j; i++, j--) {}", 0]
  ])("%s has %i findings", (text, count) => assert.lengthOf(findingsIn("a.ts", text), count))

  it("is in no file", () => assertNone(code.flatMap((file) => findingsIn(file, read(file)))))
})
