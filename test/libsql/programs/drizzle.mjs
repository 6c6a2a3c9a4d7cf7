import { eq } from "drizzle-orm"
import { drizzle } from "drizzle-orm/libsql"
import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { readFileSync, writeFileSync } from "node:fs"
import { posts, users } from "./drizzleSchema.mjs"
import { authToken, sample, sampleOf, url } from "./shared.mjs"

const db = drizzle({ connection: { url, authToken } })

/** Returns all output, because drizzle-kit can report an error and exit with 0. */
const kit = (command, version, options = {}) => {
  const config = { dialect: "turso", schema: "drizzleSchema.mjs", dbCredentials: { url, authToken }, ...options }
  writeFileSync("drizzle.config.json", JSON.stringify(config))
  const args = ["node_modules/drizzle-kit/bin.cjs", command, "--config=drizzle.config.json"]
  const env = { ...process.env, SCHEMA_VERSION: String(version) }
  const { stderr, stdout } = spawnSync(process.execPath, args, { env, encoding: "utf8" })
  return stdout + stderr
}

const addAda = async () => {
  const [{ id }] = await db.insert(users).values({ email: "ada", name: "Ada" }).returning()
  await db.insert(posts).values({ userId: id })
}

export const migrate = async () => {
  const sqlite = { dialect: "sqlite", dbCredentials: { url: `${url}?authToken=${authToken}` } }
  for (const version of [1, 2]) {
    assert.match(kit("generate", version, sqlite), /Your SQL migration/)
    assert.match(kit("migrate", version, sqlite), /applied successfully/)
    if (version === 1) await addAda()
  }
}

export const push = async () => {
  assert.match(kit("push", 1), /Changes applied/)
  await addAda()
  assert.match(kit("push", 1), /No changes detected/)
  // This dialect changes a column with a statement that only libSQL's fork of SQLite has.
  assert.match(kit("push", 2), /SQLITE_ERROR/)
  kit("pull", 1, { out: "pulled" })
  const pulled = readFileSync("pulled/schema.ts", "utf8")
  assert.match(pulled, /name: text\(\)\.notNull\(\)/)
  assert.match(pulled, /references\(\(\) => users\.id, { onDelete: "cascade" }/)
  assert.match(pulled, /uniqueIndex\("users_email_unique"\)/)
}

export const types = async () => {
  await db.insert(users).values({ email: "types", ...sample })
  assert.deepEqual(sampleOf(await db.select().from(users).where(eq(users.email, "types")).get()), sample)
}

const refused = (table, values, message) =>
  assert.rejects(db.insert(table).values(values), ({ cause }) => {
    assert.match(cause.message, message)
    return cause.code === "SQLITE_CONSTRAINT"
  })

export const constraints = async () => {
  await refused(users, { email: "ada" }, /UNIQUE constraint failed: users.email$/)
  await refused(users, { email: null }, /NOT NULL constraint failed: users.email$/)
  await refused(posts, { userId: 99 }, /FOREIGN KEY constraint failed$/)
}

export const visit = (pause) =>
  db.transaction(async (tx) => {
    const { visits } = await tx.select().from(users).where(eq(users.id, 1)).get()
    await tx.transaction((inner) => inner.insert(posts).values({ userId: 1 }))
    await pause()
    await tx.update(users).set({ visits: visits + 1 }).where(eq(users.id, 1))
  })

export const close = () => db.$client.close()
