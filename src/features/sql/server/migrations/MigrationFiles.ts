/** Reads the migrations of a database from a directory, or from texts by name. */
import { createHash } from "node:crypto"
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs"
import { join, resolve } from "node:path"
import { fileURLToPath } from "node:url"
import * as TextFile from "../../../../layers/wire/TextFile.ts"
import type { DatabaseOptions } from "../../model/Options.ts"

export interface Migration {
  /** The key in `titan_migrations`: the name of the file without `.sql`, or of its directory. */
  readonly name: string
  /** The path of the file, or else the name. */
  readonly source: string
  readonly script: string
  readonly checksum: string
}

/** dbmate, goose and sql-migrate keep the down migration in the same file, after such a line. */
const wayBack = /^--\s*(?:migrate:down|\+goose down|\+migrate down)\b/im

/**
 * Returns a checksum that ignores the changes that Git and editors make by themselves: the kind of
 * line endings, and white space at both ends of the file.
 */
const checksumOf = (script: string, lineEnd: string): string =>
  createHash("sha256").update(script.replaceAll(lineEnd, "\n").trim()).digest("hex").slice(0, 16)

const toMigration = (name: string, source: string, text: string, lineEnd = "\r\n"): Migration => {
  const [script = ""] = text.replace(/^\ufeff/, "").split(wayBack)
  return { name: name.replace(/\.sql$/i, ""), source, script, checksum: checksumOf(script, lineEnd) }
}

/** Pads numbers, so that 2 sorts before 10. `localeCompare` could differ between servers. */
const sortKey = (name: string): string => `${name.replaceAll(/\d+/g, (digits) => digits.padStart(30, "0"))}\0${name}`

/** Returns true if the migration with the name `first` runs before the other. */
export const isBefore = (first: string, second: string): boolean => sortKey(first) < sortKey(second)

const fromFile = (name: string, path: string): Migration => {
  const text = TextFile.decode(readFileSync(path))
  if (text === undefined) throw new Error(`${path}: ${TextFile.notUtf8}`)
  return toMigration(name, path, text, text.includes("\n") ? "\r\n" : "\r")
}

/** Returns the file of an entry of the directory, if the entry is a migration. */
const fileOf = (path: string): string | undefined => {
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) {
    return /(?<!\.down)\.sql$/i.test(path) ? path : undefined
  }
  return ["migration.sql", "up.sql"].map((name) => join(path, name)).find((file) => existsSync(file))
}

const fromDirectory = (directory: string): ReadonlyArray<Migration> => {
  if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() !== true) {
    throw new Error(`${directory} is no directory; create it, or give the path of the directory with the .sql files`)
  }
  return readdirSync(directory).flatMap((name) => {
    const file = name.startsWith(".") ? undefined : fileOf(join(directory, name))
    return file === undefined ? [] : [fromFile(name, file)]
  })
}

/** Returns the migrations in their order. Throws an error that says what is wrong. */
export const read = (given: NonNullable<DatabaseOptions["migrations"]>): ReadonlyArray<Migration> => {
  const all = typeof given === "string" || given instanceof URL
    ? fromDirectory(resolve(typeof given === "string" ? given : fileURLToPath(given)))
    : Object.entries(given).map(([name, text]) => toMigration(name, name, text))
  const sorted = all.toSorted((a, b) => isBefore(a.name, b.name) ? -1 : 1)
  for (const [i, { name, source }] of sorted.entries()) {
    const next = sorted[i + 1]
    if (next?.name === name) throw new Error(`${source} and ${next.source} have the same name; rename one of them`)
  }
  return sorted
}
