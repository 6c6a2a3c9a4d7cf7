import { assert, it } from "@effect/vitest"
import { join, relative } from "node:path"
import { type OutputChunk, rolldown } from "rolldown"

/** Returns a program's minified bundle, which must import nothing. */
const bundled = async (program: string): Promise<OutputChunk> => {
  const input = join(import.meta.dirname, "page.js")
  const build = await rolldown({
    tsconfig: false,
    input,
    platform: "browser",
    resolve: { conditionNames: ["titan-source", "browser", "import"] },
    plugins: [{
      name: "page",
      resolveId: (id) => id === input ? id : null,
      load: (id) => id === input ? program : null
    }]
  })
  const { output: [chunk] } = await build.generate({ minify: true }).finally(() => build.close())
  assert.deepStrictEqual([...chunk.imports, ...chunk.dynamicImports], [])
  return chunk
}

const bundledBytes = async (program: string): Promise<number> => Buffer.byteLength((await bundled(program)).code)

it("the wallet's contract is at most twice as large in a browser as a plain RpcGroup", async () => {
  const plain = await bundledBytes(`
    import { Schema } from "effect"
    import { Rpc, RpcGroup } from "effect/rpc"
    export const group = RpcGroup.make(Rpc.make("Deposit", { payload: { cents: Schema.Int }, success: Schema.Int }))
  `)
  assert.isAtMost(await bundledBytes(`export * from "../examples/wallet/wallet.ts"`), 2 * plain)
})

it("a page that follows a live query gets no code of servers", async () => {
  const { moduleIds } = await bundled(`export { follow } from "titan-raft/LiveQuery"`)
  const own = moduleIds.map((id) => relative(join(import.meta.dirname, ".."), id)).filter((id) => id.startsWith("src"))
  assert.sameMembers(own, [join("src/services/LiveQuery.ts"), join("src/services/time/Backoff.ts")])
})
