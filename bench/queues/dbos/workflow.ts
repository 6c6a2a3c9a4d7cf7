/** A workflow of DBOS, for the comparison with Titan. */
import { createRequire } from "node:module"

/** The part of DBOS that this module uses. The project compiles without the package. */
interface Dbos {
  readonly setConfig: (config: object) => void
  readonly launch: () => Promise<void>
  readonly registerWorkflow: <F>(run: F, config: { readonly name: string }) => F
  readonly runStep: <A>(run: () => Promise<A>, config: { readonly name: string }) => Promise<A>
}

/** Returns a function that runs the workflow at once, which is faster than through a queue. */
export const make = async (url: string, steps: number): Promise<(first: number) => Promise<number>> => {
  const { DBOS }: { readonly DBOS: Dbos } = createRequire(import.meta.url)("@dbos-inc/dbos-sdk")
  const count = async (first: number): Promise<number> => {
    let sum = first
    for (let i = 0; i < steps; i++) sum = await DBOS.runStep(async () => sum + 1, { name: `step ${i}` })
    return sum
  }
  const workflow = DBOS.registerWorkflow(count, { name: "count" })
  // The default of 10 connections would hold up 64 workflows.
  const pool = { systemDatabaseUrl: url, systemDatabasePoolSize: 70 }
  DBOS.setConfig({ name: "bench", ...pool, runAdminServer: false, logLevel: "error" })
  await DBOS.launch()
  return (first) => workflow(first)
}
