/** Gives every reader of text files another encoding than UTF-8. Commands run in this process. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as ClientToken from "../../../src/layers/client-protocol/client/ClientToken.ts"
import * as TrustedCas from "../../../src/layers/http/TrustedCas.ts"
import { directory, runHere } from "../../cli/titan.ts"

const text = "größe\n"

const others = [
  { encoding: "Latin-1", bytes: Buffer.from(text, "latin1") },
  { encoding: "UTF-16 as PowerShell writes it", bytes: Buffer.from(`\ufeff${text}`, "utf16le") },
  { encoding: "UTF-16 that is also valid UTF-8", bytes: Buffer.from("size\n", "utf16le") }
]

/** Each command ends with the option that takes the file. */
const commands = [
  "serve --print-config --config",
  "status --token-file",
  "status --ca",
  "token new --name a --role read --tokens",
  "txn",
  "import",
  "queue add emails --text --file",
  "queue add emails --text --lines --file",
  "machine call shop Add --file",
  "sql shop --file",
  "sql shop --import"
]

describe.each(others)("a file in $encoding", ({ bytes }) => {
  const written = Effect.map(directory, (folder) => {
    for (const name of ["ca.crt", "ca.key"]) writeFileSync(join(folder, name), bytes, { mode: 0o600 })
    return { folder, path: join(folder, "ca.crt") }
  })

  it.live("is refused by every command, which leaves it unchanged", () =>
    Effect.gen(function*() {
      const { folder, path } = yield* written
      const lines = [...commands.map((command) => command.split(" ").concat(path)), ["certs", "dev", "--dir", folder]]
      for (const line of lines) {
        const { code, stderr } = yield* runHere(line, { TITAN_ENDPOINTS: "http://127.0.0.1:1" })
        assert.include(stderr, "save it as UTF-8", line.join(" "))
        assert.strictEqual(code, 2, line.join(" "))
      }
      assert.deepStrictEqual(readFileSync(path), bytes)
    }))

  it.live("is refused as the token or the CA of a program's client", () =>
    Effect.gen(function*() {
      const { path } = yield* written
      for (const result of [ClientToken.readFile(path), TrustedCas.read(path), TrustedCas.read(bytes)]) {
        assert.include("problem" in result ? result.problem : "", "save it as UTF-8")
      }
    }))
})

it.live("titan queue add --lines refuses a file whose lines end with only a carriage return", () =>
  Effect.gen(function*() {
    const path = join(yield* directory, "jobs.txt")
    writeFileSync(path, "one\rtwo\r")
    const line = ["queue", "add", "emails", "--lines", "--file", path]
    const { code, stderr } = yield* runHere(line, { TITAN_ENDPOINTS: "http://127.0.0.1:1" })
    assert.include(stderr, "line 1: it has a carriage return without a line feed")
    assert.strictEqual(code, 2)
  }))
