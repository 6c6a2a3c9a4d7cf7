/**
 * Checks that links lead to existing files and headings.
 */
import { assert, describe, it } from "@effect/vitest"
import { existsSync, readFileSync } from "node:fs"
import { dirname, join, normalize } from "node:path"
import * as Pages from "./Pages.ts"

/** The pages of `docs/`, and others that link to them. */
const pages = [...Pages.all, ...["README.md", "CHANGELOG.md", "SECURITY.md", "bench/README.md"].map(Pages.pageOf)]

const withoutFences = (text: string): string => text.replaceAll(/^( *)```.*?^\1```$/gms, "")

/** Returns the anchors that GitHub and the site create for the headings of a page. */
const anchorsOf = (text: string): ReadonlySet<string> =>
  new Set(
    [...withoutFences(text).matchAll(/^#+ (.*)$/gm)].map(([, title]) =>
      (title ?? "").replaceAll(/\[([^\]]*)\]\([^)]*\)/g, "$1").toLowerCase().replaceAll(/[^\p{L}\p{N} _-]/gu, "")
        .replaceAll(" ", "-")
    )
  )

const links = pages.flatMap(({ path, text }) =>
  [...withoutFences(text).replaceAll(/`[^`\n]*`/g, "").matchAll(/\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]*))?\)/g)].map(
    ([, file, anchor]) => ({
      from: path,
      to: file === "" || file === undefined ? path : normalize(join(dirname(path), file)),
      anchor
    })
  )
)

const problemOf = ({ anchor, from, to }: (typeof links)[number]): ReadonlyArray<string> => {
  if (!existsSync(join(Pages.root, to))) return [`${from}: no ${to}`]
  return anchor === undefined || anchorsOf(readFileSync(join(Pages.root, to), "utf8")).has(anchor)
    ? []
    : [`${from}: no heading #${anchor} in ${to}`]
}

describe("links", () => {
  it("lead to files that exist, and to headings in them", () => {
    assert.isAbove(links.length, 100)
    assert.deepStrictEqual([...new Set(links.flatMap(problemOf))], [])
  })

  it("in the site's navigation lead to every page of the manual", () => {
    const navigation = readFileSync(join(Pages.root, "site/.vitepress/config.ts"), "utf8")
    // The API reference and the decisions have their own indexes.
    const routes = Pages.all.map(({ path }) => path.slice("docs".length, -".md".length))
      .filter((route) => !/^\/(?:api\/|decisions\/|README$)/.test(route))
    assert.include(routes, "/reference/steps")
    assert.deepStrictEqual(routes.filter((route) => !navigation.includes(`"${route}"`)), [])
  })
})
