/**
 * Tests the commands of the coordination store as users run them, with one server. Values and
 * exports are bytes, which only a process prints.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { serve, shareServer } from "../singleServer.ts"
import * as Titan from "../titan.ts"

const revisionOf = ({ stdout }: Titan.Ended): string => /\d+/.exec(stdout)?.[0] ?? "none"

/** Asserts the exit code and a part of the message. */
const assertFails = (ended: Titan.Ended, code: number, message: string): void => {
  assert.strictEqual(ended.code, code, ended.stderr)
  assert.include(ended.stderr, message)
}

const sharedServer = shareServer()

describe("with a server", () => {
  it.live("titan get, list and delete work on several keys and on earlier revisions", () =>
    Effect.gen(function*() {
      const { process, titan } = yield* serve([])
      const first = revisionOf(yield* titan("put", "a/1", "old"))
      yield* titan("put", "a/2", "two")
      yield* titan("put", "a/1", "new")
      assert.deepInclude(yield* process("get", "a/1", "--revision", first), { code: 0, stdout: "old" })
      assert.deepInclude(yield* process("get", "a/", "--prefix"), { code: 0, stdout: "a/1\nnew\na/2\ntwo\n" })
      assert.strictEqual((yield* titan("list", "--keys-only")).stdout, "a/1\na/2")
      assert.strictEqual((yield* titan("list", "--keys-only", "--descending")).stdout, "a/2\na/1")
      assert.strictEqual((yield* titan("list", "--keys-only", "--sort-by", "revision")).stdout, "a/2\na/1")
      assert.match((yield* titan("list", "--max-create-revision", first)).stdout, /^KEY .*\na\/1 +\d+ +2 +new$/)
      assertFails(yield* titan("list", "--min-revision=-1"), 2, "--min-revision -1: expected a whole number from 1")
      assertFails(yield* titan("list", "--max-revision", "0"), 2, "--max-revision 0: expected a whole number from 1")
      assert.include((yield* titan("list", "--limit", "1", "--sort-by", "key")).stderr, "more keys: --after \"a/1\"")
      assert.include((yield* titan("list", "--limit", "1", "--sort-by", "revision")).stderr, "more keys: raise --limit")
      assert.strictEqual((yield* titan("list", "--count")).stdout, "2")
      assertFails(yield* titan("list", "--count", "--min-revision", first), 2, "--min-revision: not with --count")
      assert.match((yield* titan("list", "--revision", first)).stdout, /^KEY .*\na\/1 +\d+ +1 +old$/)
      assertFails(yield* titan("get", "a/2", "--revision", first), 3, `a/2: not found at revision ${first}`)
      assertFails(yield* titan("get", "a/1", "--revision", "99999999999999"), 3, "has not reached the requested one")
      assertFails(yield* titan("get", "b", "--prefix"), 3, "no key starts with \"b\"")

      assertFails(yield* titan("delete", "", "--prefix"), 2, "the prefix is empty, which means all keys")
      assertFails(yield* titan("delete", "b", "--prefix"), 3, "no key starts with \"b\"")
      assert.match((yield* titan("delete", "a/", "--prefix")).stdout, /^deleted 2 keys at revision \d+$/)

      const { revision } = JSON.parse((yield* titan("compact", "--json")).stdout) as { revision: number }
      assert.strictEqual((yield* titan("compact")).stdout, `the history up to revision ${revision} is deleted`)
      assertFails(yield* titan("get", "a/1", "--revision", first), 3, `the history up to revision ${revision}`)
      assert.deepInclude(JSON.parse((yield* titan("store", "--json")).stdout) as object, {
        revision,
        compactedRevision: revision,
        keys: 0,
        historyBytes: 0
      })
    }).pipe(Effect.scoped), 30_000)

  it.live("titan lease grants, renews and revokes leases, and put attaches keys to them", () =>
    Effect.gen(function*() {
      const { titan } = yield* sharedServer
      const { stdout: lease } = yield* titan("lease", "grant", "10min")
      assert.strictEqual((yield* titan("put", "k", "v", "--lease", lease)).code, 0)
      assert.match((yield* titan("lease", "list")).stdout, new RegExp(`^LEASE.*\n${lease} +10 min +\\S+ min$`))
      assert.match((yield* titan("lease", "list", lease)).stdout, /\nk$/)
      assert.strictEqual((yield* titan("lease", "keep-alive", lease, "--once")).stdout, `lease ${lease} lasts 10 min`)
      assert.strictEqual((yield* titan("lease", "revoke", lease)).stdout, `lease ${lease} has ended; 1 key deleted`)
      assertFails(yield* titan("get", "k"), 3, "k: not found")
      for (
        const args of [["lease", "revoke", lease], ["lease", "keep-alive", lease], ["put", "k", "v", "--lease", lease]]
      ) {
        assertFails(yield* titan(...args), 3, `there is no lease ${lease}`)
      }
      assert.match((yield* titan("lease", "list", lease)).stderr, /^titan: there is no lease/)
      assertFails(yield* titan("put", "k", "v", "--lease", "x"), 2, "--lease x: expected the id of a lease")
    }).pipe(Effect.scoped), 30_000)

  it.live("titan txn runs a transaction from a file or from standard input", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* sharedServer
      const txn = (stdin: string) => Titan.run(["txn", "--endpoint", url], { stdin })
      const create = {
        compare: [{ key: "a", revision: 0 }],
        then: [{ put: { key: "a", text: "1" } }],
        else: [{ get: { key: "a" } }]
      }
      const file = join(yield* Titan.directory, "txn.json")
      writeFileSync(file, `\ufeff${JSON.stringify(create)}\r\n`)
      assert.match((yield* titan("txn", file)).stdout, /^revision \d+\n1\. written$/)
      const second = yield* txn(JSON.stringify(create))
      assertFails(second, 3, "a condition in compare does not hold")
      assert.match(second.stdout, /^revision \d+\n1\. found 1 key\n +a = 1 \(revision \d+\)\n$/)
      assertFails(yield* txn("{\"then\":[{\"pot\":{}}]}"), 2, "standard input: then.0.pot: there is no such property")
      assertFails(yield* txn("{\"then\":[{\"put\":{},\"put\":{}}]}"), 2, "\"put\" occurs twice in the same object")
      assertFails(yield* txn(""), 2, "standard input is empty")
    }).pipe(Effect.scoped), 30_000)

  it.live("titan import writes what titan export has printed, and can be repeated", () =>
    Effect.gen(function*() {
      const { process, titan, url } = yield* serve([])
      const importing = (stdin: string, ...args: ReadonlyArray<string>) =>
        Titan.run(["import", "--endpoint", url, ...args], { stdin })
      const lease = (yield* titan("lease", "grant", "10min")).stdout
      yield* titan("put", "leased", "v", "--lease", lease)
      // More than one transaction.
      const many = Array.from({ length: 130 }, (_, i) => `{"key":"k/${i + 100}","text":"${i}"}\n`).join("")
      assert.deepInclude(yield* importing(many), { code: 0, stdout: "imported 130 keys\n" })
      const exported = yield* process("export", "k/")
      assert.strictEqual(exported.stdout, many)
      assert.match(exported.stderr, /^exported 130 keys at revision \d+\n$/)
      const { revision } = JSON.parse((yield* titan("store", "--json")).stdout) as { revision: number }

      const again = yield* importing((yield* process("export")).stdout)
      assert.strictEqual(
        again.stdout,
        "imported 0 keys; 130 keys had the same value already; left out 1 key that belonged to leases, like locks and registrations\n"
      )
      const other = "{\"key\":\"new\",\"text\":\"n\"}\n{\"key\":\"k/100\",\"text\":\"other\"}\n"
      assertFails(
        yield* importing(other, "--existing", "refuse"),
        3,
        "the key of line 2, \"k/100\", exists with another value"
      )
      assert.deepInclude(JSON.parse((yield* titan("store", "--json")).stdout) as object, { revision })
      assert.strictEqual(
        (yield* importing(other, "--existing", "skip")).stdout,
        "imported 1 key; skipped 1 key with another value\n"
      )
      assert.strictEqual((yield* importing(other)).stdout, "imported 1 key; 1 key had the same value already\n")
      const tooLarge = `{"key":"large","text":"${"x".repeat(2 << 20)}"}\n`
      assertFails(yield* importing(tooLarge), 1, "titan: line 1: not applied: the whole command has")
    }).pipe(Effect.scoped), 30_000)
})
