/**
 * `node main.mjs LIBRARY STEP` runs one step of an application, at `DATABASE_URL` with `DATABASE_TOKEN`.
 *
 * Each library's module exports `migrate`, `types`, `constraints`, `visit` and `close`. `visit` is a
 * transaction that reads the visits of user 1, adds a post, calls its argument, and writes the visits.
 */
import { once } from "node:events"

const [library, step] = process.argv.slice(2)
const application = await import(`./${library}.mjs`)

const describe = (error) => `${error.code} ${error.message} ${error.cause ? describe(error.cause) : ""}`

/** Runs the transaction again after a conflict, or while there is no leader. */
const visit = async () => {
  for (let attempt = 1;; attempt++) {
    try {
      return await application.visit(() => {})
    } catch (error) {
      if (attempt === 20 || !describe(error).includes("SQLITE_BUSY")) throw error
    }
  }
}

/** The test acts when it reads the line, and then answers. */
const pause = async (line) => {
  process.stdout.write(`${line}\n`)
  await once(process.stdin, "data")
}

const steps = {
  ...application,
  visits: () => Promise.all(Array.from({ length: 10 }, visit)),
  failover: async () => {
    const outcome = await application.visit(() => pause("in the transaction")).then(() => "committed", describe)
    await pause(JSON.stringify(outcome))
    if (outcome !== "committed") application.recover?.()
    await visit()
  }
}

await steps[step]()
await application.close()
process.stdin.destroy()
