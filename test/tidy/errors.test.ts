/** Checks that `ErrorTable.ts` alone says how an error reaches users. */
import { assert, describe, it } from "@effect/vitest"
import { join } from "node:path"
import * as EtcdErrors from "../../src/server/etcd/Errors.ts"
import { type Row, rows } from "../../src/services/errors/ErrorTable.ts"
import { assertNone, files, importsOf, read, sources, withoutDocstrings } from "./tree.ts"

const table = "src/services/errors/ErrorTable.ts"
const all = Object.entries<Row>(rows)
const others = sources.filter((file) => file !== table).map((file) => ({ file, text: withoutDocstrings(file) }))

/** Returns the linked section, or an empty string for a broken link. */
const sectionAt = (link: string): string => {
  const [page = "", anchor] = link.split("#")
  const path = join("docs/reference", page)
  const anchorOf = (section: string) =>
    section.split("\n", 1)[0]?.toLowerCase().replaceAll(/[^\w -]/g, "").replaceAll(" ", "-")
  return (files.includes(path) ? read(path) : "").split(/^#+ /m).find((one) => anchorOf(one) === anchor) ?? ""
}

const tag = `(?:${Object.keys(rows).join("|")})`
const status = String.raw`(?:307|[45]\d\d)\b`
const exitCode = String.raw`(?:[234]|usage|notMet|unavailable)\b`

/** The ways to give a tag a status, an exit code or an error of etcd. */
const mappings = [
  String.raw`^ *"?${tag}\b[\w "]*: (?:${status}|${exitCode}|(?:${Object.keys(EtcdErrors.counterparts).join("|")})\b)`,
  String.raw`httpApiStatus: \d`,
  String.raw`(?:instanceof |=== "|case ")${tag}\b.*(?:return |\? |succeed\()(?:${status}|${exitCode})`,
  String.raw`(?:_tag: "|new \w*\.?)${tag}\b.*(?:\), |status: )${status}`,
  String.raw`CommandFailed\(\{\s*exitCode: ${exitCode}(?:(?!\}\))[^])*?tag: "${tag}"`
].map((pattern) => new RegExp(pattern, "gm"))

/** A known path with another method answers `NotFound` with 405, as HTTP demands. */
const exception = "src/server/api/AllowedMethods.ts"

describe("the table of errors", () => {
  it("imports nothing, so that clients load no server through it", () => {
    assertNone(importsOf(table))
  })

  it("is the only mapping from tags to statuses, exit codes and etcd's errors", () => {
    assertNone(
      others.filter(({ file }) => file !== exception).flatMap(({ file, text }) =>
        mappings.flatMap((mapping) => [...text.matchAll(mapping)].map(([found]) => `${file}: ${found}`))
      )
    )
  })

  it("names a section that explains each error", () => {
    assertNone(all.filter(([name, { page }]) => !sectionAt(page).includes(`| \`${name}\` |`)).map(([name]) => name))
  })

  it("names exactly the errors that the etcd port has for it", () => {
    const named = new Set(all.flatMap(([, { etcd }]) => etcd ?? []))
    assert.sameMembers([...named], Object.keys(EtcdErrors.counterparts))
  })
})

describe("an error class of the HTTP API", () => {
  it("is created somewhere", () => {
    const classes = [...read("src/server/api/Errors.ts").matchAll(/class (\w+) extends Schema\.TaggedError/g)]
      .map(([, name]) => name ?? "")
    assert.isAbove(classes.length, 5)
    // The node, the store and the etcd port have other errors with the same names.
    const users = others.filter(({ file }) => /^src\/server\/(?:api|ui)\//.test(file))
    assertNone(
      classes.filter((name) => !users.some(({ text }) => new RegExp(`new (?:Api|Errors)\\.${name}\\(`).test(text)))
    )
  })
})
