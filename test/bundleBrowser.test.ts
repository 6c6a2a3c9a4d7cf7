import { assert, it } from "@effect/vitest"
import { join } from "node:path"
import { rolldown } from "rolldown"

/** Returns the size of a program's minified bundle, which must import nothing. */
const bundledBytes = async (program: string): Promise<number> => {
  const input = join(import.meta.dirname, "page.js")
  const build = await rolldown({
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
  return Buffer.byteLength(chunk.code)
}

it("the wallet's contract is at most twice as large in a browser as a plain RpcGroup", async () => {
  const plain = await bundledBytes(`
    import { Schema } from "effect"
    import { Rpc, RpcGroup } from "effect/rpc"
    export const group = RpcGroup.make(Rpc.make("Deposit", { payload: { cents: Schema.Int }, success: Schema.Int }))
  `)
  assert.isAtMost(await bundledBytes(`export * from "../examples/wallet/wallet.ts"`), 2 * plain)
})
