import { assert, describe, it } from "@effect/vitest"
import { Buffer } from "node:buffer"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import * as TrustedCas from "../../../src/layers/http/TrustedCas.ts"
import { authority } from "../certificates.ts"

const problemOf = (given: string | Uint8Array): string => {
  const read = TrustedCas.read(given)
  return "problem" in read ? read.problem : "none"
}

describe("the CAs that a client trusts", () => {
  it("are PEM text, its bytes, or a file", () => {
    const directory = mkdtempSync(join(tmpdir(), "titan-ca-"))
    try {
      const pem = authority().certificate
      const path = join(directory, "ca.crt")
      writeFileSync(path, pem)
      for (const given of [pem, Buffer.from(pem), path]) assert.deepStrictEqual(TrustedCas.read(given), { pem })
      writeFileSync(path, "nothing")
      assert.match(problemOf(path), /^tls\.ca: the file ".*ca\.crt": it holds no PEM certificate/)
    } finally {
      rmSync(directory, { recursive: true })
    }
  })

  it("are refused if they hold no certificate", () => {
    assert.match(problemOf("certs/missing.crt"), /^tls\.ca must be PEM text or the path of a PEM file.*ENOENT/)
    assert.match(problemOf(""), /^tls\.ca: it holds no PEM certificate/)
    assert.match(problemOf("-----BEGIN PRIVATE KEY-----\n"), /^tls\.ca: it holds no PEM certificate/)
    const damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    assert.match(problemOf(damaged), /^tls\.ca: one of its certificates is damaged/)
  })
})
