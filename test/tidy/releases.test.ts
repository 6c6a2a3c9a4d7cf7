/** Keeps old releases and their feature levels on one page of the manual, that on upgrades. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { type Export, exportsOf, headerOf, publicModules } from "../docs/PublicExports.ts"
import { helpPage } from "../reference/pages.ts"
import { assertNone, files, linesWhere, read } from "./tree.ts"

const upgrades = "docs/operations/change.md"

const [, minor = ""] = String(JSON.parse(read("package.json")).version).split(".")
const oldRelease = new RegExp(String.raw`(?<![\d.])0\.[0-${Number(minor) - 1}]\.\d(?!\.?\d)`)
const oldLevel = /\blevels?(?:\]\(\S+\))? \d\b/i
const oldTitan =
  /\b(?:old|older|earlier) (?:Titan|(?:version|release)s? of Titan)\b|\bTitan 0\.\d\b(?!\.\d)|\b0\.\d or (?:earlier|older)/i

const namesThePast = (text: string): boolean => [oldRelease, oldLevel, oldTitan].some((one) => one.test(text))

/** Returns a docstring on one line, without its tags and examples. */
const proseOf = (docstring: string): string =>
  docstring.replaceAll(/```.*?```|@since \S+/gs, "").replaceAll(/\n +\* ?/g, " ")

/** Returns the docstrings of the members of an exported interface or class. */
const membersOf = ({ file, line }: Export): string => {
  const [declaration = ""] = read(file).split("\n").slice(line - 1).join("\n").split(/\n\n(?=\S)/)
  return declaration.match(/\/\*\*.*?\*\//gs)?.join(" ") ?? ""
}

describe(`only ${upgrades} names old releases and their feature levels`, () => {
  it.each([
    ["Up to version 0.6.0, a server", true],
    ["until all servers run 0.7.0.", true],
    ["It needs feature level 6", true],
    ["While servers run an older Titan", true],
    ["while the leader runs Titan 0.6", true],
    ["It needs feature level 10", false],
    ["http://10.0.0.1:7101 and 0.0.0.0", false]
  ])("the text %j names an old release or level: %s", (text, isOld) => assert.strictEqual(namesThePast(text), isOld))

  it("no other page names them", () => {
    const pages = files.filter((file) => /^(?:README|AGENTS|SECURITY|(?:docs|examples|ops)\/.*)\.md$/.test(file))
    assert.include(pages, upgrades)
    assertNone(linesWhere(pages.filter((page) => page !== upgrades), namesThePast))
  })

  it("no docstring of the public API names them", () => {
    const modules = publicModules()
    const docstrings = [
      ...modules.map((file) => ({ place: file, text: headerOf(file) })),
      ...modules.flatMap(exportsOf).map((one) => ({
        place: `${one.file}:${one.line}`,
        text: one.docstring + membersOf(one)
      }))
    ]
    assertNone([...new Set(docstrings.filter(({ text }) => namesThePast(proseOf(text))).map(({ place }) => place))])
  })

  it.effect("no help text names them", () =>
    Effect.map(helpPage, (help) => assertNone(help.split("\n").filter(namesThePast))))
})
