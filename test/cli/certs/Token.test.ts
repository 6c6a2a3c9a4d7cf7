/** Tests the rights of `titan token new --only` and of `Tokens.create`. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { existsSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as Rights from "../../../src/services/machine/interface/Rights.ts"
import * as Titan from "../titan.ts"

const create = (path: string, ...args: ReadonlyArray<string>) =>
  Titan.runHere(["token", "new", "--name", "shop", "--role", "write", "--tokens", path, ...args])

const only = (...rights: ReadonlyArray<string>) => rights.flatMap((right) => ["--only", right])

const rightsIn = (bytes: Uint8Array) => {
  const entries = Tokens.parse(new TextDecoder().decode(bytes))
  return "problem" in entries ? entries.problem : entries.map(({ rights }) => rights?.map(Rights.format).join(" "))
}

const encodings: Readonly<Record<string, (text: string) => Buffer>> = {
  "UTF-8": (text) => Buffer.from(text),
  "UTF-8 with a BOM": (text) => Buffer.from(`\uFEFF${text}`)
}

describe("titan token new --only", () => {
  for (const [name, encode] of Object.entries(encodings)) {
    it.live(`appends the rights to a file in ${name} with CRLF and tabs`, () =>
      Effect.gen(function*() {
        const path = join(yield* Titan.directory, "tokens")
        const { line } = Tokens.create("pay", "write", { only: ["büro/", "read:lock:a*"] })
        writeFileSync(path, encode(`${line.replaceAll(" ", "\t")}\t\r\n`), { mode: 0o600 })
        const { code } = yield* create(path, ...only("shop/", "queue:emails", "read:config/", "shop/", "%27a%2C%20é/"))
        assert.deepStrictEqual(
          [code, rightsIn(readFileSync(path))],
          [0, [
            "write:büro/ read:lock:a*",
            "write:shop/ write:queue:emails read:config/ write:%27a%2C%20é/"
          ]]
        )
      }))
  }

  it.live("explains mistakes, and creates nothing", () =>
    Effect.gen(function*() {
      const directory = yield* Titan.directory
      const path = join(directory, "tokens")
      const file = join(directory, "file")
      writeFileSync(file, "")
      const mistakes: ReadonlyArray<readonly [args: ReadonlyArray<string>, says: string]> = [
        [only("shop/", ""), "--only: right 2: the name or prefix is empty"],
        [only("'shop/'"), "begins with a quote"],
        [only("read:“queue:a”"), "begins with a quote"],
        [only("queue:\"a\""), "begins with a quote"],
        [only("shop/*"), "a prefix of keys needs no *"],
        [only(file), "the shell may have expanded a *"],
        [[...only("a"), "b"], "Put a * in quotes"],
        [only("shop/,queue:a"), "a space or a comma"],
        [only("queues:a"), "must be one of prefix, queue"],
        [only("*", "shop/"), "write:* covers all data, so the other rights limit nothing"],
        [only("caf%C3%A9"), "write prefix:caf%C3%A9. Otherwise"],
        [only("shop/", "read:emails"), "write read:prefix:emails. Otherwise write read:emails/"],
        [only("_titan/"), "covers the queues, locks and jobs of all teams"],
        [only("admin:shop/"), "the token's role is write"],
        [only(...Array.from({ length: 65 }, (_, i) => `${i}/`)), "at most 64 rights"]
      ]
      for (const [args, says] of mistakes) {
        const { code, stderr, stdout } = yield* create(path, ...args)
        assert.deepStrictEqual([code, stdout], [2, ""], says)
        assert.include(stderr, says)
      }
      assert.isFalse(existsSync(path))
    }))

  it.live("is refused for the role admin, as in a program", () =>
    Effect.gen(function*() {
      const { code, stderr } = yield* Titan.runHere(["token", "new", "--name", "a", "--role", "admin", ...only("a/")])
      assert.strictEqual(code, 2)
      assert.include(stderr, "--only: a token with the role admin can't be limited")
      assert.throws(() => Tokens.create("a", "admin", { only: ["a/"] }), /admin can't be limited/)
    }))

  it.live("takes a prefix that ends in a separator or has one, and any after `prefix:`", () =>
    Effect.gen(function*() {
      const path = join(yield* Titan.directory, "tokens")
      const rights = only("shop/", "shop/key", "shop-", "read:prefix:a", "queue:a", "prefix:_titan/")
      const { code, stderr, stdout } = yield* create(path, ...rights)
      assert.strictEqual(code, 0)
      assert.match(stdout, /^titan_\S+\s*$/)
      assert.strictEqual(stderr, "")
    }))
})

describe("rights", () => {
  it("are read from a file whose lines end in CR, also after a comment", () => {
    const { line } = Tokens.create("pay", "write", { only: ["pay/"] })
    assert.deepStrictEqual(rightsIn(Buffer.from(`# teams\r${line}\r`)), ["write:pay/"])
  })

  it("are refused in a file that is not Unicode, because they would name other keys", () => {
    const { line } = Tokens.create("pay", "write", { only: ["büro/"] })
    assert.include(
      String(rightsIn(Buffer.from(line, "latin1"))),
      "line 1: right 1: it has an invisible character or is not UTF-8"
    )
  })

  it("in a wrong form never make a token without limits", () => {
    for (const options of [{ only: [] }, { only: "shop/" }, { only: [""] }, { rights: ["shop/"] }, [], "shop/"]) {
      assert.throws(() => Tokens.create("shop", "write", options as Tokens.CreateOptions), /only/)
    }
  })
})
