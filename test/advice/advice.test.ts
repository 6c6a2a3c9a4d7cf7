/**
 * Follows the advice of messages, alerts, the dashboard and the docs: everything that they name
 * exists, and every command that they suggest works.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { notMet } from "../../src/cli/ExitCodes.ts"
import { helpPage } from "../reference/pages.ts"
import { assertNone, files, read } from "../tidy/tree.ts"
import * as Stage from "./Stage.ts"
import { flags, type Mention, mentionsIn } from "./Suggestions.ts"
import * as Texts from "./Texts.ts"

const once = <A>(make: () => A): () => A => {
  let made: A | undefined
  return () => made ??= make()
}

const messages = once(Texts.messages)
const mentions = once(() => [...messages(), ...Texts.manuals()].flatMap(mentionsIn))

const lineOf = ({ name, words }: Mention): string => ["titan", name, ...words].join(" ")

const named = (pattern: RegExp): ReadonlyArray<readonly [file: string, name: string]> =>
  messages().flatMap(({ file, text }) => (text.match(pattern) ?? []).map((name) => [file, name] as const))

/** Flags of Node, V8, curl and etcdctl, Titan's internal ones, and variables of CSS. */
const foreignFlags =
  /^--(?:permission|allow-child-process|no-|max-(?:old|semi)-|expose-gc|eval$|stack-size|heap-|allocation-|external-|flush-|(?:minimum-)?invocation|cacert|data-binary|fail$|endpoints$|guard-command|stop-with-parent|term)/

/** Exit code 3 means that the command has worked, but the key, job or member is not there. */
const hasWorked = ({ code, stderr }: { readonly code: number | null; readonly stderr: string }): boolean =>
  code === 0 || code === notMet || stderr.includes("to recover the server, add --yes")

describe("messages, alerts, the dashboard and the docs", () => {
  it("name only subcommands that exist, with their own flags", () => {
    assert.isAbove(mentions().length, 300)
    assertNone(mentions().flatMap((one) => one.unknown.map((word) => `${one.file}: ${word} in ${lineOf(one)}`)))
  })

  it.live("suggest only commands that work", () =>
    Effect.gen(function*() {
      const suggested = new Map(mentions().filter((one) => one.isSuggested).map((one) => [lineOf(one), one]))
      const run = yield* Stage.open
      const failures: Array<string> = []
      for (const [line, mention] of suggested) {
        const ended = yield* run(mention)
        if (!hasWorked(ended)) failures.push(`${mention.file}: ${line} ends with ${ended.code}: ${ended.stderr}`)
      }
      assertNone(failures)
      const depths = Array.from(suggested.values(), Stage.depthOf)
      assert.isAbove(depths.filter((depth) => depth === "executed").length, 80)
    }), { tags: "long/tutorials", timeout: 180_000 })
})

describe("messages, alerts and the dashboard", () => {
  it("name only flags that exist", () => {
    const unknown = named(/(?<![\w-])--[a-z][a-z0-9-]*/g).filter(([, flag]) => !flags.has(flag))
    assertNone(unknown.filter(([, flag]) => !foreignFlags.test(flag)).map((one) => one.join(": ")))
  })

  it("name only pages that exist, and variables that the docs describe", async () => {
    assertNone(named(/\bdocs\/[\w/-]+\.md/g).filter(([, page]) => !files.includes(page)).map((one) => one.join(": ")))
    const pages = files.filter((file) => /^docs\/.*\.md$/.test(file)).map(read)
    const manual = [...pages, await Effect.runPromise(helpPage)].join("\n")
    const variables = named(/(?<=\s|\()TITAN_(?!NAME)[A-Z_]+/g)
    assertNone(variables.filter(([, name]) => !manual.includes(name)).map((one) => one.join(": ")))
  })
})

describe("a text", () => {
  const found = (text: string, form: Texts.Text["form"] = "prose") =>
    mentionsIn({ file: "", text, form }).map((one) => [lineOf(one), one.isSuggested, one.unknown])

  it("suggests a command if it gives a value or says to run it, and otherwise refers to it", () => {
    assert.deepStrictEqual(found("titan token new --role read", "code"), [["titan token new --role read", true, []]])
    assert.deepStrictEqual(found("run titan member add, or see titan recover for more"), [
      ["titan member add", true, []],
      ["titan recover", false, []]
    ])
    assert.deepStrictEqual(found("titan member join n4", "code"), [["titan member join n4", true, ["join"]]])
    assert.deepStrictEqual(found("use titan status --all here"), [["titan status --all", false, ["--all"]]])
  })
})
