/** Tests how the files of `titan import` are read, however people save them. */
import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as ExportLine from "../../../src/cli/store/ExportLine.ts"
import * as ImportFile from "../../../src/cli/store/ImportFile.ts"
import { encodeKey } from "../../../src/layers/kv/client/KeyRange.ts"
import { readable } from "../../../src/layers/kv/client/ReadableValue.ts"

const parse = (text: string | Buffer) => ImportFile.parse(Buffer.from(text))

const problemOf = (text: string | Buffer): string =>
  Result.match(parse(text), { onFailure: (problem) => problem, onSuccess: () => "none" })

const lines = "{\"key\":\"größe\",\"text\":\"7 €\"}\n{\"key\":\"\\ud83d\\udc4b\",\"value\":\"AP8=\"}\n"

const items = [
  { key: "größe", value: "7 €", isLeased: false, line: 1 },
  { key: "👋", value: Uint8Array.of(0, 255), isLeased: false, line: 2 }
]

describe("a file for titan import", () => {
  it.each([
    { encoding: "UTF-8", bytes: Buffer.from(lines) },
    { encoding: "UTF-8 without a last line break", bytes: Buffer.from(lines.trimEnd()) },
    {
      encoding: "UTF-8 with a byte-order mark and CRLF",
      bytes: Buffer.from(`\ufeff${lines.replaceAll("\n", "\r\n")}`)
    }
  ])("is read in $encoding", ({ bytes }) => {
    assert.deepStrictEqual(parse(bytes), Result.succeed(items))
  })

  it("may have the items of titan list --json, and says which keys belonged to a lease", () => {
    const line =
      "{\"keyBase64\":\"/w==\",\"value\":\"\",\"revision\":7,\"createRevision\":7,\"version\":1,\"lease\":\"12\"}"
    const item = { key: Uint8Array.of(255), value: new Uint8Array(0), isLeased: true, line: 2 }
    assert.deepStrictEqual(parse(`\n${line}\n\n`), Result.succeed([item]))
  })

  it("is refused if a line is invalid, and the message has its number", () => {
    const good = "{\"key\":\"a\",\"text\":\"b\"}\n"
    const cases: ReadonlyArray<readonly [text: string | Buffer, problem: RegExp]> = [
      [Buffer.from(`${good}{"key":"é","text":"b"}`, "latin1"), /^line 2: it is not text in UTF-8/],
      [`${good}{"key":"b","te`, /^line 2: not valid JSON/],
      ["{\n  \"key\": \"a\"\n}", /^line 1: not valid JSON.*Each line needs one complete JSON object/],
      [`[${good.trim()}]`, /^line 1: Expected object.*Each line needs one complete JSON object/],
      ["{\"key\":\"a\",\"txt\":\"b\"}", /^line 1: txt: there is no such property/],
      ["{\"key\":\"a\",\"key\":\"b\",\"text\":\"b\"}", /^line 1: "key" occurs twice/],
      ["{\"text\":\"b\"}", /^line 1: give either key or keyBase64/],
      ["{\"key\":\"a\"}", /^line 1: give either text or value/],
      [
        `${good}{"key":"_titan/counters/invoices/","text":"0"}`,
        /^line 2: .* counter .* repeat numbers.* snapshot save/
      ],
      [`{"keyBase64":"${btoa("_titan/counters/a/")}","text":"0"}`, /^line 1: .* counter .* repeat numbers/],
      ["{\"key\":\"a\",\"value\":\"hello\"}", /^line 1: value: must be base64/],
      ["{\"key\":\"\",\"text\":\"b\"}", /^line 1: a key must not be empty/],
      [`${good}\n{"keyBase64":"YQ==","text":"b"}`, /^line 3: the key "a" is already in line 1/],
      [ExportLine.incomplete("no leader"), /^line 1: the export has failed: no leader/]
    ]
    for (const [text, problem] of cases) assert.match(problemOf(text), problem)
  })
})

describe("titan export", () => {
  it("writes every key and value so that titan import reads the same bytes", () => {
    const values = ["", "text", "\ufeffmark", "\u0000\n\r\u2028\"\\", "\ufffd", "👋"].map(encodeKey)
    const odd = [Uint8Array.of(255), Uint8Array.of(0xef, 0xbb), Uint8Array.of(0xed, 0xa0, 0x80), Uint8Array.of(0)]
    for (const bytes of [...values, ...odd]) {
      const keyBytes = bytes.length === 0 ? Uint8Array.of(97) : bytes
      const metadata = { revision: 3, createRevision: 2, version: 1, lease: 0 }
      const line = ExportLine.format(readable({ key: "", keyBytes, value: bytes, ...metadata }))
      const [item] = Result.getOrThrow(parse(`${line}\n`))
      assert.deepStrictEqual(Buffer.from(encodeKey(item?.key ?? "")), Buffer.from(keyBytes), line)
      assert.deepStrictEqual(Buffer.from(encodeKey(item?.value ?? "none")), Buffer.from(bytes), line)
    }
  })
})
