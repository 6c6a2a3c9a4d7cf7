/** Collects the texts that users read: messages, the dashboard, `ops` and the docs. */
import { parseAst } from "rolldown/parseAst"
import { fencesOf } from "../docs/Pages.ts"
import { files, read } from "../tidy/tree.ts"

export interface Text {
  readonly file: string
  readonly text: string
  /**
   * "line": a whole line for a shell. "code": marked as code within a sentence. "prose": a
   * sentence, in which nothing marks the end of a command.
   */
  readonly form: "line" | "code" | "prose"
}

/** A node of the syntax tree, with the fields that matter here. */
interface Node {
  readonly type: string
  readonly start: number
  readonly end: number
  readonly name?: string | Node
  readonly value?: unknown
  readonly operator?: string
  readonly quasis?: ReadonlyArray<{ readonly value: { readonly cooked: string } }>
  readonly expressions?: ReadonlyArray<Node>
  readonly children?: ReadonlyArray<Node>
  readonly elements?: ReadonlyArray<Node>
  readonly arguments?: ReadonlyArray<Node>
  readonly key?: Node
  readonly left?: Node
  readonly right?: Node
  readonly callee?: Node
  readonly object?: Node
  readonly openingElement?: Node
}

/** Placeholders for the values in a message, by their expressions. The first match counts. */
const placeholders: ReadonlyArray<readonly [RegExp, string]> = [
  [/ \? "/, ""],
  [/^called$/, "…"],
  [/^words\.map\(shellWord\)/, "… "],
  [/^(?:peers|given)$/, "--peer ID=URL"],
  [/url|here|address/i, "URL"],
  [/directory/, "DIR"],
  [/\(ca\)/, "ca.crt"],
  [/\b(?:id|nodeId|peer|old|first)\b/, "ID"],
  [/database/, "shop"],
  [/file/, "FILE"]
]

const nameOf = (node: Node | string | undefined): unknown => typeof node === "object" ? nameOf(node.name) : node

/** Returns the text of a string, template, sum, joined list or `<code>`, with placeholders. */
const textOf = (node: Node | undefined, source: string): string | undefined => {
  const part = (inner: Node | undefined): string => {
    const expression = source.slice(inner?.start, inner?.end)
    return textOf(inner, source) ?? placeholders.find(([pattern]) => pattern.test(expression))?.[1] ?? "NAME"
  }
  if (node === undefined) return undefined
  if (typeof node.value === "string") return node.type === "JSXText" ? node.value.replaceAll(/\s+/g, " ") : node.value
  if (node.quasis) {
    return node.quasis.map(({ value }, i) => (i === 0 ? "" : part(node.expressions?.[i - 1])) + value.cooked).join("")
  }
  if (node.operator === "+" && (textOf(node.left, source) ?? textOf(node.right, source)) !== undefined) {
    return part(node.left) + part(node.right)
  }
  if (nameOf(node.openingElement) === "code") return node.children?.map(part).join("")
  const words = node.arguments?.[0]?.value === " " ? node.callee?.object?.elements : undefined
  return words?.filter(({ type }) => type !== "SpreadElement").map(part).join(" ")
}

const inSource = (file: string): ReadonlyArray<Text> => {
  const source = read(file)
  const found: Array<Text> = []
  const visit = (node: Node, form: Text["form"]): void => {
    const text = textOf(node, source)
    if (text !== undefined) found.push({ file, text, form: node.openingElement ? "code" : form })
    // The examples of `--help`, and the commands that the dashboard offers for copying.
    const isLine = nameOf(node.key) === "command" || (node.type === "JSXAttribute" && nameOf(node) === "lines")
    const inner: ReadonlyArray<unknown> = text === undefined ? Object.values(node).flat() : node.expressions ?? []
    for (const one of inner) if (typeof one === "object" && one !== null) visit(one as Node, isLine ? "line" : form)
  }
  visit(parseAst(source, { lang: file.endsWith("x") ? "tsx" : "ts" }), "prose")
  return found
}

/** Leaves out the commands that `test/docs/pages.test.ts` runs in the situation of their page. */
const inPage = (file: string): ReadonlyArray<Text> => {
  const page = read(file)
  const fenced = fencesOf(page).flatMap(({ language, marks, text }): ReadonlyArray<Text> => {
    const lines = text.replaceAll("\\\n", " ").split("\n")
    if (language === "text") {
      return lines.map((line) => ({ file, text: line, form: /^[\d*] /.test(line) ? "line" : "prose" }))
    }
    const isLeft = language === "sh" && (marks.includes("no-run") || !file.startsWith("docs/"))
    return isLeft ? lines.map((line) => ({ file, text: line, form: "line" })) : []
  })
  const spans = page.replaceAll(/^( *)```.*?^\1```$/gms, "").matchAll(/`([^`\n]+)`/g)
  return [...fenced, ...Array.from(spans, ([, text = ""]): Text => ({ file, text, form: "code" }))]
}

const inConfiguration = (file: string): ReadonlyArray<Text> =>
  read(file).split("\n").map((line) => ({
    file,
    text: line.replace(/^\s*"?\w+"?: "(.*)",?$/, "$1").replace(/^ExecStart=.*main\.js/, "titan"),
    form: /^ExecStart=|\|\| titan /.test(line) ? "line" : "prose"
  }))

/** This table has the commands of etcdctl, which Titan lacks. */
const ofEtcd = "src/cli/CommandSuggestions.ts"

/** Returns the texts of the program and of its monitoring. */
export const messages = (): ReadonlyArray<Text> => [
  ...files.filter((file) =>
    /^src\/.*\.tsx?$/.test(file) && file !== ofEtcd && /titan |--\w|docs\/|TITAN_/.test(read(file))
  )
    .flatMap(inSource),
  ...files.filter((file) => /^ops\/(?:prometheus|grafana)\//.test(file)).flatMap(inConfiguration)
]

/** Returns the texts of the docs and of deployments. The changelog also has earlier commands. */
export const manuals = (): ReadonlyArray<Text> => [
  ...files.filter((file) => file.endsWith(".md") && file !== "CHANGELOG.md").flatMap(inPage),
  ...files.filter((file) => /^ops\/(?!prometheus|grafana)|^compose\.yaml$/.test(file)).flatMap(inConfiguration)
]
