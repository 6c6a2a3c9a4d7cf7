/**
 * Lets the recorder of changed rows (`ChangeRecorder.ts`) see the rows that `replace` deletes. The
 * recorder uses triggers, and SQLite runs triggers for such rows only with
 * `pragma recursive_triggers`. That pragma can also make a program's own triggers run more often.
 * So it is turned on only for statements where it makes no difference to those triggers.
 */
import { constants } from "../model/Sqlite.ts"
import { codeOf, nameLacksPrefix } from "../model/SqlText.ts"
import { ownPrefix } from "./Authorizer.ts"
import type { Connection, Prepared } from "./Connection.ts"

interface Plan {
  /** The value that `recursive_triggers` needs, or `undefined` if it makes no difference. */
  readonly isOn: boolean | undefined
  /** The tables in which the statement may replace rows without the recorder seeing the deletes. */
  readonly gaps: ReadonlyArray<string>
}

/** A table or a trigger. */
interface Definition {
  readonly type: string
  readonly name: string
  readonly owner: string
  readonly sql: string
}

/** A write that a statement may make, itself or in `trigger`. */
interface Write {
  readonly table: string
  readonly isDelete: boolean
  readonly trigger: Definition | undefined
}

const writing: ReadonlySet<number> = new Set([
  constants.SQLITE_INSERT,
  constants.SQLITE_UPDATE,
  constants.SQLITE_DELETE
])

const mayReplace = (sql: string): boolean => /replace/i.test(sql) && /\breplace\b(?!\s*\()/i.test(codeOf(sql))

const isOnDelete = ({ sql }: Definition): boolean =>
  /\b(?:delete|insert|update)\b/i.exec(codeOf(sql))?.[0].toLowerCase() === "delete"

const isOn = ({ owner }: Definition, table: string): boolean => owner.toLowerCase() === table.toLowerCase()

export class ReplacedRows {
  readonly #connection: Connection
  readonly #plans = new WeakMap<Prepared, Plan>()
  #isOn = false

  constructor(connection: Connection) {
    this.#connection = connection
    // Compile with the pragma off. Otherwise its value from an earlier statement would decide which
    // triggers compile, and which errors occur.
    connection.beforeCompile = () => {
      if (this.#isOn && this.#definitions().some(({ type }) => type === "trigger")) this.turn(false)
    }
  }

  /** Sets the pragma. After a change, SQLite compiles all statements again. */
  turn(isOn: boolean): void {
    if (isOn !== this.#isOn) this.#connection.database.exec(`pragma recursive_triggers = ${isOn}`)
    this.#isOn = isOn
  }

  /**
   * Compiles a statement with the pragma on. Returns the writes that it may make, in the order in
   * which SQLite compiles them, and the triggers that it may run.
   */
  #compile(sql: string, triggers: ReadonlyArray<Definition>): readonly [Array<Write>, Array<Definition>] {
    const { database, authorizer } = this.#connection
    const writes: Array<Write> = []
    const used = new Set<Definition>()
    this.turn(true)
    authorizer.observe = (action, table, context) => {
      const trigger = triggers.find(({ name }) => name === context)
      if (trigger !== undefined) used.add(trigger)
      if (writing.has(action)) writes.push({ table, trigger, isDelete: action === constants.SQLITE_DELETE })
    }
    try {
      database.prepare(sql)
    } catch {
      // With the pragma on, the statement includes a trigger that doesn't compile. The list of
      // triggers is then incomplete, so assume that all may run.
      return [writes, [...triggers]]
    } finally {
      authorizer.observe = undefined
    }
    return [writes, [...used]]
  }

  /** Returns all triggers, and the tables that may have `on conflict replace`. */
  #definitions(): ReadonlyArray<Definition> {
    return this.#connection.perSchema("replacements", () => {
      const temporary = `select * from temp.sqlite_schema where ${nameLacksPrefix(ownPrefix)}`
      const all = this.#connection.own(
        `select type, name, tbl_name as owner, sql from (select * from sqlite_schema union all ${temporary})`
      ).all() as unknown as Array<Definition>
      return all.filter(({ sql, type }) => type === "trigger" || (type === "table" && /replace/i.test(sql)))
    })
  }

  #plan(sql: string): Plan {
    const definitions = this.#definitions()
    const triggers = definitions.filter(({ type }) => type === "trigger")
    if (triggers.length === 0) return { isOn: true, gaps: [] }
    const isReplacing = mayReplace(sql)
    const replacing = definitions.filter((one) => mayReplace(one.sql))
    if (!isReplacing && replacing.length === 0) return { isOn: false, gaps: [] }
    const [writes, used] = this.#compile(sql, triggers)
    // Triggers inherit `or replace` from the statement that runs them.
    const isInherited = used.some((trigger) => replacing.includes(trigger))
    const targets = writes.filter(({ isDelete, table, trigger }) =>
      !isDelete && (isReplacing || (isInherited && trigger !== undefined) ||
        replacing.some((one) => one.type === "table" && isOn(one, table)))
    ).map(({ table }) => table)
    if (targets.length === 0) return { isOn: used.length === 0 ? undefined : false, gaps: [] }
    const first = writes.findIndex(({ trigger }) => trigger !== undefined)
    const mayRecurse = first >= 0 && writes.slice(first).some(({ table }) => used.some((one) => isOn(one, table)))
    const runsMore = used.some((one) => isOnDelete(one) && targets.some((table) => isOn(one, table)))
    return mayRecurse || runsMore ? { isOn: false, gaps: targets } : { isOn: true, gaps: [] }
  }

  /**
   * Sets the pragma for a statement. Returns the tables in which the statement may replace rows
   * without the recorder seeing the deletes.
   */
  prepare(prepared: Prepared): ReadonlyArray<string> {
    let plan = this.#plans.get(prepared)
    if (plan === undefined) this.#plans.set(prepared, plan = this.#plan(prepared.compiled.sourceSQL))
    if (plan.isOn !== undefined) this.turn(plan.isOn)
    return plan.gaps
  }
}
