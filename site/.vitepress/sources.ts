/** Gives each source file that the manual links to a page, so that the site needs no repository. */
import { globSync, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs"
import { dirname, extname, join } from "node:path"

const pageOf = (file: string, code: string): string => {
  const longest = Math.max(2, ...(code.match(/`+/g) ?? []).map((run) => run.length))
  const fence = "`".repeat(longest + 1)
  const head = `---\nsearch: false\naside: false\n---\n\n# \`${file}\``
  return `${head}\n\n${fence}${extname(file).slice(1)}\n${code.trimEnd()}\n${fence}\n`
}

/** Changes the copies in `pages`, which have the same paths as the originals in `root`. */
export const linkSources = (root: string, pages: string): void => {
  for (const page of globSync("**/*.md", { cwd: pages })) {
    const text = readFileSync(join(pages, page), "utf8").replaceAll(/\]\(([\w./-]+)\)/g, (link, href: string) => {
      const file = join(dirname(page), href)
      const isFile = statSync(join(root, file), { throwIfNoEntry: false })?.isFile() === true
      // The site has no pages for the READMEs of examples, so it shows them as source files.
      if (!isFile || (/\.(?:md|png|svg|html)$/.test(file) && !file.startsWith("examples/"))) return link
      const name = file.replace("README.md", "readme")
      const target = join(pages, "source", `${name}.md`)
      mkdirSync(dirname(target), { recursive: true })
      writeFileSync(target, pageOf(file, readFileSync(join(root, file), "utf8")))
      return `](/source/${name}.md)`
    })
    writeFileSync(join(pages, page), text)
  }
}
