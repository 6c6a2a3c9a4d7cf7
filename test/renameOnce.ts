import { existsSync, renameSync } from "node:fs"

/** Gives a finished folder its name, unless another process has put its own there meanwhile. */
export const renameOnce = (finished: string, name: string): void => {
  try {
    renameSync(finished, name)
  } catch (error) {
    if (!existsSync(name)) throw error
  }
}
