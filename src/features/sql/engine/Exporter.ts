/** Copies a database into a plain SQLite file, while other connections go on writing. */
import { type DatabaseSync, openPlain } from "../model/Sqlite.ts"
import { ownPrefix } from "./Authorizer.ts"
import { loadSchema } from "./MissingFunctions.ts"
import { type Additions, openWith } from "./UserFunctions.ts"

export class Exporter {
  readonly #source: DatabaseSync

  constructor({ additions, path }: { readonly path: string; readonly additions?: Additions | undefined }) {
    this.#source = openWith(path, { readOnly: true, timeout: 1000 }, additions)
  }

  /** Writes the state of one moment into the empty file `target`. */
  copyTo(target: string): void {
    loadSchema(this.#source)
    this.#source.exec("pragma synchronous = off")
    // Unlike a plain `vacuum`, this keeps all rowids. It leaves out deleted data.
    this.#source.prepare("vacuum into ?").run(target)
    const database = openPlain(target)
    try {
      database.exec("pragma journal_mode = memory; pragma synchronous = off; pragma secure_delete = on")
      // Drop Titan's internal tables, which exist in files written at feature level 3 or lower.
      const own = database.prepare("select type, name from sqlite_schema where name glob ? order by rowid desc")
      for (const { name, type } of own.all(`${ownPrefix}*`)) database.exec(`drop ${type} if exists "${name}"`)
    } finally {
      database.close()
    }
  }

  close(): void {
    this.#source.close()
  }
}
