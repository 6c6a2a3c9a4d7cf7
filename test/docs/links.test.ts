/** Parses every page, and checks its fences, links, anchors and versions. */
import { assert, describe, it } from "@effect/vitest"
import { lexer, type Token, walkTokens } from "marked"
import { existsSync } from "node:fs"
import { dirname, join } from "node:path"
import { assertNone, files, read } from "../tidy/tree.ts"
import * as Pages from "./Pages.ts"

const pages = files.filter((file) => file.endsWith(".md"))

const tokensOf = (text: string): ReadonlyArray<Token> => {
  const tokens: Array<Token> = []
  walkTokens(lexer(text), (token) => void tokens.push(token))
  return tokens
}

/** An open fence takes in the rest of its page, or the next fence. */
const openFencesOf = (text: string): ReadonlyArray<string> =>
  tokensOf(text).flatMap(({ raw, type }) => {
    const [first, ...others] = type === "code" ? raw.match(/^ *```.*/gm) ?? [] : []
    return first === undefined || others.join().trim() === "```" ? [] : [first]
  })

/** Returns the anchors that GitHub and the site create for the headings of a page. */
const anchorsOf = (text: string): ReadonlyArray<string> =>
  tokensOf(text).flatMap((token) =>
    token.type === "heading"
      ? String(token.text).replaceAll(/\[([^\]]*)\]\([^)]*\)/g, "$1").toLowerCase()
        .replaceAll(/[^\p{L}\p{N} _-]/gu, "").replaceAll(" ", "-")
      : []
  )

const anchors = new Map<string, ReadonlyArray<string>>()

/** `target` is a path from the root, perhaps with an anchor. */
const problemsOf = (from: string, target: string): ReadonlyArray<string> => {
  const [to = "", anchor] = target.split("#")
  if (!existsSync(join(Pages.root, to))) return [`${from}: no ${to}`]
  if (anchor === undefined) return []
  if (!anchors.has(to)) anchors.set(to, anchorsOf(read(to)))
  const count = anchors.get(to)?.filter((one) => one === anchor).length
  return count === 1 ? [] : [`${from}: ${count} headings for ${target}`]
}

const targetsOf = (page: string): ReadonlyArray<string> =>
  tokensOf(read(page))
    .flatMap((token) => token.type === "link" || token.type === "image" ? String(token.href) : [])
    .filter((href) => !/^\w+:/.test(href))
    .map((href) => href.startsWith("#") ? page + href : join(dirname(page), href))

describe("fences", () => {
  it("are closed", () => {
    assertNone(pages.flatMap((page) => openFencesOf(read(page)).map((line) => `${page}: ${line}`)))
  })

  it("stay open if text follows their last line", () => {
    assert.deepStrictEqual(openFencesOf("```ts\na\n```\n\n- b\n  ```sh\n  c\n  ```\n"), [])
    for (const text of ["```ts\na\n", "```ts\na\n``` b\n", "```ts\na\n``` b\n\n```sh\nc\n```\n"]) {
      assert.deepStrictEqual(openFencesOf(text), ["```ts"], text)
    }
  })
})

describe("links", () => {
  it("lead to files that exist, and to one heading in them", () => {
    const links = pages.flatMap((page) => targetsOf(page).map((target) => ({ page, target })))
    assert.isAbove(links.length, 100)
    assertNone(links.flatMap(({ page, target }) => problemsOf(page, target)))
  })

  it("in messages, alerts and comments do so too", () => {
    const links = files.filter((file) => /^(?:src\/|ops\/|examples\/|Dockerfile|compose)/.test(file))
      .flatMap((file) =>
        (read(file).match(/\b(?:docs|decisions)\/[\w/-]+\.md(?:#[\w-]+)?/g) ?? []).map((to) => ({ file, to }))
      )
    assert.isAbove(links.length, 30)
    assertNone(links.flatMap(({ file, to }) => problemsOf(file, to)))
  })

  it("in the index and in the site's navigation lead to every page of the manual", () => {
    const manual = pages.filter((page) => /^docs\/(?!README)/.test(page))
    assert.include(manual, "docs/guarantees.md")
    assert.includeMembers([...targetsOf("docs/README.md")], manual)
    const navigation = read("site/.vitepress/config.ts")
    assertNone(manual.filter((page) => !navigation.includes(`"${page.slice("docs".length, -".md".length)}"`)))
  })
})

describe("the manual", () => {
  const manual = pages.filter((page) => /^(?:docs\/|README|AGENTS)/.test(page))
  const pagesWith = (pattern: RegExp): ReadonlyArray<string> => manual.filter((page) => pattern.test(read(page)))

  it("has the required versions only on its first page", () => {
    assert.deepStrictEqual(pagesWith(/Node 26\.\d|effect@\d/), ["docs/quickstart.md"])
  })

  it("has the numbers of feature levels only on the page about upgrades", () => {
    assert.deepStrictEqual(pagesWith(/\blevel \d/), ["docs/operations/change.md"])
  })
})
