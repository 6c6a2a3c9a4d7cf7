import { assert, it } from "@effect/vitest"
import * as ByteSize from "../../src/support/ByteSize.ts"

it.each([
  ["512", 512],
  ["512B", 512],
  ["2kB", 2000],
  ["2 KiB", 2048],
  ["4.1MB", 4_100_000],
  ["1.5GiB", 1_610_612_736],
  ["1TB", 1e12]
])("%s has %d bytes", (text, bytes) => assert.strictEqual(ByteSize.parseSetting(text), bytes))

it.each(["", "MB", "1.5", "1M", "1Mb", "-1MB", "1iB", "1MB2", "99999TiB"])("%j is no size", (text) => {
  assert.throws(() => ByteSize.ofOption("bytesMax", text), RangeError, "bytesMax: expected a whole number of bytes")
})
