/**
 * The options of jobs are described once, in the table of `JobOptions.ts`.
 */
import { assert, describe, it } from "@effect/vitest"
import { rowsOf, table } from "../../src/features/queue/model/JobOptions.ts"
import { assertNone, read, sources, withoutDocstrings } from "./tree.ts"

/** Scheduled jobs have options of their own, with the same names. */
const ofQueues = sources.filter((file) => /\/(?:queues?|jobs|metrics)\//.test(file))

/** These words have other meanings in the code, such as the attempts that have begun. */
const ambiguous = new Set(["id", "delay", "group", "attempts", "keep"])

/** Returns the files whose code names an option, such as `timeLimit` or `timeLimitMs`. */
const filesNaming = (name: string): ReadonlyArray<string> =>
  ofQueues.filter((file) => new RegExp(`\\b${name}(?:Ms)?\\b`).test(withoutDocstrings(file).replaceAll(/\/\/ .*/g, "")))

describe("the options of jobs", () => {
  it("are each named in at most 6 files", () => {
    assert.include(filesNaming("priority"), "src/features/queue/model/QueueKeys.ts")
    assertNone(
      rowsOf("job").filter(({ name }) => !ambiguous.has(name) && filesNaming(name).length > 6)
        .map(({ name }) => `${name}: ${filesNaming(name).join(", ")}`)
    )
  })

  it("get their flags from the table", () => {
    const flags = table.map(({ name }) => name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`))
    const declared = new RegExp(`(?:Flag|WholeNumber)\\.\\w+\\(\\s*"(?:${flags.join("|")})"`)
    assertNone(ofQueues.filter((file) => declared.test(read(file))))
  })

  it("each have a row in the reference", () => {
    const page = read("docs/features/queues.md")
    assertNone(table.map(({ name }) => name).filter((name) => !page.includes(`\n| \`${name}\` | `)))
  })

  it("bring no code of servers into the dashboard", () => {
    assert.notMatch(read("src/features/queue/model/JobOptions.ts"), /^import (?!type |.*\/Limits\.ts)/m)
    assert.notMatch(read("src/features/queue/model/Limits.ts"), /^import /m)
  })
})
