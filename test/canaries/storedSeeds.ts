/** Keeps the seed that last caught each canary of a simulation, because a search takes long. */
import { renameSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { read, root } from "../imports.ts"
import { canaries } from "./canaries.ts"

export const file = "test/canaries/seeds.json"

export const all = (): Readonly<Record<string, number>> => JSON.parse(read(file))

/** Replaces the file in one step, because other processes read it. Drops deleted canaries. */
export const store = (id: string, seed: number): void => {
  if (all()[id] === seed) return
  const ids = canaries.filter(({ caughtBy }) => caughtBy === "simulation").map((canary) => canary.id)
  const next = join(root, `${file}.orig`)
  writeFileSync(next, `${JSON.stringify({ ...all(), [id]: seed }, ids, 2)}\n`)
  renameSync(next, join(root, file))
}
