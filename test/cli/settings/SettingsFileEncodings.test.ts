/**
 * Tests files in other encodings, with other line endings, letter cases and quotes. Commands run in
 * this process.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { directory, runHere as run } from "../titan.ts"

const peer = "n1=http://127.0.0.1:7101"

const contents = {
  toml: `id = "n1"\npeers = ["${peer}"]\ndata-dir = "./größe"\nsessions = "5"\nlease-reads = "true"\n`,
  yaml: `id: n1\npeers: ["${peer}"]\ndata-dir: ./größe\nsessions: "5"\nlease-reads: 'true'\n`,
  json: JSON.stringify({ id: "n1", peers: [peer], "data-dir": "./größe", sessions: "5", "lease-reads": "true" })
}

const encodings: Readonly<Record<string, (text: string) => Uint8Array>> = {
  "UTF-8": (text) => Buffer.from(text),
  "UTF-8 with a byte-order mark": (text) => Buffer.from(`\ufeff${text}`),
  "lines that end with CRLF": (text) => Buffer.from(text.replaceAll("\n", "\r\n"))
}

const file = Effect.fnUntraced(function*(name: string, bytes: Uint8Array) {
  const path = join(yield* directory, name)
  writeFileSync(path, bytes, { mode: 0o600 })
  return path
})

describe("a settings file", () => {
  it.live.each(Object.keys(encodings))("is read in every format: %s", (encoding) =>
    Effect.gen(function*() {
      for (
        const [name, text] of Object.entries({
          ...contents,
          YAML: contents.yaml,
          Yml: contents.yaml,
          JSON: contents.json
        })
      ) {
        const path = yield* file(`titan.${name}`, encodings[encoding]?.(text) ?? Buffer.of())
        const { code, stderr, stdout } = yield* run(["serve", "--print-config", "--config", path])
        assert.strictEqual(code, 0, `${name}: ${stderr}`)
        assert.match(stdout, /^id = "n1" /m)
        assert.match(stdout, /^data-dir = "\.\/größe" /m)
        assert.match(stdout, /^sessions = 5 /m)
        assert.match(stdout, /^lease-reads = true /m)
      }
    }))
})

describe("variables from an environment file", () => {
  const serve = ["serve", "--id", "n1", "--peer", peer, "--print-config"]

  it.live("may have quotes and carriage returns around numbers, words and lists", () =>
    Effect.gen(function*() {
      const { code, stderr, stdout } = yield* run(serve, {
        TITAN_SESSIONS: "\"5\"\r",
        TITAN_LEASE_READS: "'True'",
        TITAN_PEER_PROTOCOL: "frames\r"
      })
      assert.strictEqual(code, 0, stderr)
      assert.match(stdout, /^sessions = 5 /m)
      assert.match(stdout, /^lease-reads = true /m)
      assert.match(stdout, /^peer-protocol = "frames" /m)
    }))

  it.live("are refused if a path would end with a carriage return", () =>
    Effect.gen(function*() {
      const { code, stderr } = yield* run(serve, { TITAN_DATA_DIR: "/data\r" })
      assert.strictEqual(code, 2)
      assert.include(stderr, "save the environment file with Unix line endings")
    }))
})

describe("a token and a CA", () => {
  it.live("may have a byte-order mark; a CA file without a certificate is refused", () =>
    Effect.gen(function*() {
      const status = ["status", "--timeout-ms", "1", "--endpoint", "http://127.0.0.1:1"]
      const token = yield* file("token", Buffer.from("\ufefftitan_abc\r\n"))
      // Exit code 4: the command has read the file, and no server answers.
      assert.strictEqual((yield* run([...status, "--token-file", token])).code, 4)
      const ca = yield* file("ca.pem", Buffer.from("no certificate"))
      const refused = yield* run([...status, "--ca", ca])
      assert.strictEqual(refused.code, 2)
      assert.include(refused.stderr, `--ca ${ca}: it contains no PEM certificate`)
    }))
})

describe("the URL of a server", () => {
  const status = (endpoints: string) => run(["status", "--json", "--timeout-ms", "1", "--endpoint", endpoints])

  it.live.each([
    { given: "127.0.0.1:1", meant: "http://127.0.0.1:1" },
    { given: "localhost:1", meant: "http://localhost:1" },
    { given: "7101", meant: "http://127.0.0.1:7101" }
  ])("needs a scheme, and the error suggests the full URL: $given", ({ given, meant }) =>
    Effect.gen(function*() {
      for (const { code, stderr } of [yield* status(given), yield* run(["status"], { TITAN_ENDPOINTS: given })]) {
        assert.strictEqual(code, 2)
        assert.include(stderr, `${given}: must be a URL, such as http://127.0.0.1:7101; did you mean ${meant}?`)
      }
    }))

  it.live("may have spaces around it, and may be one of several with commas between them", () =>
    Effect.gen(function*() {
      const { stdout } = yield* status(" http://127.0.0.1:1 , http://127.0.0.1:2,")
      assert.include(stdout, "\"http://127.0.0.1:1\"")
      assert.include(stdout, "\"http://127.0.0.1:2\"")
      assert.strictEqual((yield* status(" , ")).code, 2)
    }))
})
