/** A write with an unknown outcome can follow a read, so no text may advise to rely on one. */
import { assert, describe, it } from "@effect/vitest"
import { assertNone, files, read } from "./tree.ts"

const advice =
  /\b(?:read|look|check)\b[^.;:]{0,40} before (?:you|it|they) (?:repeat|retry|retries|resend|[\w ]{1,30} again)/gi

/** Joins the lines first, because comments wrap. */
const adviceIn = (text: string): ReadonlyArray<string> =>
  text.replaceAll(/\s*\n\s*(?:\*|\/\/)? */g, " ").match(advice) ?? []

describe("the advice to read before a write is repeated", () => {
  it.each([
    ["Then read before you write\n * again.", 1],
    ["look at the tables before you try again", 1],
    ["check before you repeat it", 1],
    ["must read the balance before it pays again", 1],
    ["Read it before you fork a stream", 0]
  ])("is in %j %i times", (text, count) => assert.lengthOf(adviceIn(text), count))

  it("is in no message, docstring, example or page", () => {
    const texts = files.filter((file) => /^(?:src|examples)\/.*\.tsx?$|\.md$/.test(file))
    assertNone(texts.flatMap((file) => adviceIn(read(file)).map((found) => `${file}: ${found}`)))
  })
})
