import { assert, it } from "@effect/vitest"
import * as Xml from "../../../../src/features/archive/s3/Xml.ts"

it("an answer of S3 may begin with spaces, and have text in CDATA", () => {
  const answer = Xml.parse(" \n<?xml version=\"1.0\"?><Contents><Key><![CDATA[a&b]]></Key></Contents>")
  assert.strictEqual(Xml.text(answer, "Key"), "a&b")
})
