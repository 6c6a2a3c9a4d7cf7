import { blob, integer, real, sqliteTable, text } from "drizzle-orm/sqlite-core"

/** The first version of the schema requires a name. */
const isFirst = process.env.SCHEMA_VERSION === "1"

export const users = sqliteTable("users", {
  id: integer().primaryKey(),
  email: text().notNull().unique(),
  name: isFirst ? text().notNull() : text(),
  visits: integer().notNull().default(0),
  joined: integer({ mode: "timestamp_ms" }),
  active: integer({ mode: "boolean" }),
  big: blob({ mode: "bigint" }),
  score: real(),
  avatar: blob({ mode: "buffer" }),
  settings: text({ mode: "json" })
})

export const posts = sqliteTable("posts", {
  id: integer().primaryKey(),
  userId: integer("user_id").notNull().references(() => users.id, { onDelete: "cascade" })
})
