import { PrismaLibSql } from "@prisma/adapter-libsql"
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { existsSync } from "node:fs"
import { authToken, sample, sampleOf, url } from "./shared.mjs"
import { withErrorCodes } from "./titanPrisma.ts"

if (!existsSync("prisma")) {
  // `generate` needs no schema engine, but downloads one unless it is given a path.
  const env = { ...process.env, PRISMA_SCHEMA_ENGINE_BINARY: "/bin/false", CHECKPOINT_DISABLE: "1" }
  execFileSync(process.execPath, ["node_modules/prisma/build/index.js", "generate", "--no-hints"], { env })
}
const { PrismaClient } = await import("./prisma/client.ts")

const adapter = withErrorCodes(new PrismaLibSql({ url, authToken, intMode: "bigint" }))
const prisma = new PrismaClient({ adapter, transactionOptions: { maxWait: 60_000, timeout: 60_000 } })

const users = (table, name) => `
  CREATE TABLE "${table}" (
    "id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "email" TEXT NOT NULL, "name" ${name},
    "visits" INTEGER NOT NULL DEFAULT 0, "joined" DATETIME, "active" BOOLEAN, "big" BIGINT, "score" REAL,
    "avatar" BLOB, "settings" JSONB
  )`

const index = `CREATE UNIQUE INDEX "users_email_key" ON "users"("email")`

/** The scripts have the form of Prisma's migrations, whose engine would have to be downloaded. */
export const migrate = async () => {
  const connection = await adapter.connect()
  await connection.executeScript(`
    ${users("users", "TEXT NOT NULL")};
    CREATE TABLE "posts" (
      "id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "user_id" INTEGER NOT NULL,
      FOREIGN KEY ("user_id") REFERENCES "users" ("id") ON DELETE CASCADE ON UPDATE CASCADE
    );
    ${index};`)
  await prisma.user.create({ data: { email: "ada", name: "Ada", posts: { create: [{}] } } })
  await connection.executeScript(`
    PRAGMA defer_foreign_keys=ON;
    PRAGMA foreign_keys=OFF;
    ${users("new_users", "TEXT")};
    INSERT INTO "new_users" SELECT * FROM "users";
    DROP TABLE "users";
    ALTER TABLE "new_users" RENAME TO "users";
    ${index};
    PRAGMA foreign_keys=ON;
    PRAGMA defer_foreign_keys=OFF;`)
  await connection.dispose()
}

export const types = async () => {
  await prisma.user.create({ data: { email: "types", ...sample } })
  const found = await prisma.user.findFirstOrThrow({
    where: { joined: { gte: sample.joined }, settings: { path: "$.theme", equals: sample.settings.theme } },
    include: { _count: true }
  })
  assert.deepEqual(sampleOf(found), { ...sample, avatar: Uint8Array.from(sample.avatar) })
  assert.deepEqual(found._count, { posts: 0 })
}

export const constraints = async () => {
  const post = (userId) => prisma.post.create({ data: { userId } })
  await assert.rejects(prisma.$transaction([post(1), prisma.user.create({ data: { email: "ada" } })]), {
    code: "P2002",
    message: /Unique constraint failed on the fields: \(`email`\)/
  })
  await assert.rejects(post(99), { code: "P2003" })
  await assert.rejects(prisma.user.create({ data: { id: 1, email: "new" } }), { code: "P2002" })
  await assert.rejects(prisma.user.update({ where: { id: 99 }, data: { name: "" } }), { code: "P2025" })
}

export const visit = (pause) =>
  prisma.$transaction(async (tx) => {
    const { visits } = await tx.user.findUniqueOrThrow({ where: { id: 1 } })
    await tx.post.create({ data: { userId: 1 } })
    await pause()
    await tx.user.update({ where: { id: 1 }, data: { visits: visits + 1 } })
  })

export const close = () => prisma.$disconnect()
