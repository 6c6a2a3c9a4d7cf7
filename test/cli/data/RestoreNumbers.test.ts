/**
 * No number repeats or falls after `titan snapshot restore` and `titan recover`, with real servers
 * in this process.
 *
 * @module-tag long/cli
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { cpSync, mkdirSync } from "node:fs"
import { dirname, join } from "node:path"
import { connect, serve, type ServeOptions } from "../../../src/promise.ts"
import * as Titan from "../titan.ts"

/** A single server that is replaced several times at one address. Paths are below `root`. */
class Site {
  readonly root: string
  readonly url: string

  constructor(root: string, port: number) {
    this.root = root
    this.url = `http://127.0.0.1:${port}`
  }

  start(name: string, options: Partial<ServeOptions> = {}): ReturnType<typeof serve> {
    return serve({ id: "n1", peers: { n1: this.url }, directory: join(this.root, name), log: () => {}, ...options })
  }

  async #run(...args: ReadonlyArray<string>): Promise<string> {
    const { code, stderr, stdout } = await Effect.runPromise(Titan.runHere(args))
    assert.strictEqual(code, 0, stderr)
    return stdout
  }

  save(file: string): Promise<string> {
    mkdirSync(dirname(join(this.root, file)), { recursive: true })
    return this.#run("snapshot", "save", join(this.root, file), "--endpoint", this.url)
  }

  restore(file: string, name: string, ...flags: ReadonlyArray<string>): Promise<string> {
    const place = ["--id", "n1", "--peer", `n1=${this.url}`, "--data-dir", join(this.root, name)]
    return this.#run("snapshot", "restore", join(this.root, file), ...place, ...flags)
  }

  recover(name: string, ...flags: ReadonlyArray<string>): Promise<string> {
    return this.#run("recover", "--data-dir", join(this.root, name), "--as-single-node", "--yes", ...flags)
  }

  copy(from: string, to: string): void {
    cpSync(join(this.root, from), join(this.root, to), { recursive: true })
  }
}

const withSite = (use: (site: Site) => Promise<void>): Effect.Effect<void> =>
  Effect.scoped(Effect.gen(function*() {
    const site = new Site(yield* Titan.directory, yield* Titan.freePorts(1))
    yield* Effect.promise(() => use(site))
  }))

const failure = (promise: Promise<unknown>): Promise<string> =>
  promise.then(() => assert.fail("it has succeeded"), (error: unknown) => String(error))

describe("a counter", () => {
  it.live("skips the numbers that each restore has lost, also for a client that keeps running", () =>
    withSite(async (site) => {
      await using client = connect({ endpoints: [site.url] })
      let server = await site.start("first")
      assert.strictEqual(await client.nextId("invoices"), 1)
      await site.save("night.snapshot")
      let invoice = await client.nextId("invoices")
      let refund = (await client.nextIds("refunds", 1000)).last
      for (const name of ["second", "third"]) {
        await server.close()
        assert.include(await site.restore("night.snapshot", name), "Store them in 64 bits")
        server = await site.start(name)
        const next = await client.nextId("invoices")
        assert.isAbove(next, invoice)
        assert.strictEqual(invoice = await server.nextId("invoices"), next + 1)
        const { first } = await client.nextIds("refunds", 1000)
        assert.isAbove(first, refund)
        assert.strictEqual(refund = (await client.nextIds("refunds", 5)).last, first + 1004)
      }
      await server.close()
    }))
})

describe("a watch of a table from a stored revision", () => {
  it.live("ends at once if a restore has lost that revision, and goes on if the backup has it", () =>
    withSite(async (site) => {
      const options = { databases: { shop: {} } }
      const original = await site.start("first", options)
      await original.database("shop").migrate("create table orders (item); insert into orders values ('tea')")
      // The last write before the backup changes no row, so the history of rows doesn't show it.
      await original.database("shop").migrate("create index items on orders (item)")
      const kept = (await original.database("shop").execute("select * from orders")).revision
      await site.save("night.snapshot")
      const lost = (await original.database("shop").run("insert into orders values ('coffee')")).revision
      await original.close()

      await site.restore("night.snapshot", "second")
      await using server = await site.start("second", options)
      const shop = server.database("shop")
      const after = (revision: number) => shop.watch("orders", { from: revision + 1 }).next()
      assert.include(await failure(after(lost)), "Compacted")
      const early = after(kept)
      await shop.migrate("drop index items")
      assert.include(await failure(after(lost)), "Compacted")
      const { revision } = await shop.run("insert into orders values ('milk')")
      assert.include(await failure(after(lost)), "Compacted")
      for (const change of [early, after(kept), after(revision - 1)]) {
        assert.deepInclude((await change).value, { after: { item: "milk" } })
      }
    }))
})

describe("a single server on an older copy of its directory", () => {
  it.live("gives higher fencing tokens and counters than the original after titan recover", () =>
    withSite(async (site) => {
      const numbersIn = async (name: string) => {
        await using server = await site.start(name)
        return { token: await server.lock("a", ({ token }) => token), id: await server.nextId("a") }
      }
      await numbersIn("original")
      site.copy("original", "copy")
      const lost = await numbersIn("original")
      assert.include(await site.recover("copy"), "the writes after the copy are lost")
      const next = await numbersIn("copy")
      assert.isAbove(next.token, lost.token)
      assert.isAbove(next.id, lost.id)
    }))
})

describe("restoring the first cluster's data again, after two restores in a row", () => {
  it.live("is refused at its start by the archive, until the operator follows the advice", () =>
    withSite(async (site) => {
      const options = { archive: join(site.root, "archive") }
      /** Runs a server, saves a backup in a folder of its own, and returns a fencing token. */
      const live = async (name: string): Promise<number> => {
        await using server = await site.start(name, options)
        const token = await server.lock("a", ({ token }) => token)
        await site.save(`of-${name}/titan.snapshot`)
        return token
      }
      await live("first")
      await site.restore("of-first/titan.snapshot", "second")
      await live("second")
      await site.restore("of-second/titan.snapshot", "third")
      assert.match(await failure(site.start("third")), /ahead of this machine's clock.* Give all servers archive/)
      const highest = await live("third")

      await site.restore("of-first/titan.snapshot", "too-low")
      site.copy("first", "recovered")
      await site.recover("recovered")
      const adviceFor = async (name: string): Promise<ReadonlyArray<string>> => {
        const refusal = await failure(site.start(name, options))
        return /fencing tokens would go back.* (--above-revision \d+)/.exec(refusal)?.[1]?.split(" ") ??
          assert.fail(refusal)
      }
      await adviceFor("too-low")
      await site.restore("of-first/titan.snapshot", "fourth", ...await adviceFor("too-low"))
      const restored = await live("fourth")
      assert.isAbove(restored, highest)
      await site.recover("recovered.before-recovery", ...await adviceFor("recovered"))
      assert.isAbove(await live("recovered.before-recovery"), restored)
    }))
})
