/** One server's copy of a database, driven as the client and the replica drive it. */
import { Reader } from "../../../../src/layers/sql/engine/Reader.ts"
import { type StoreReply, Writer } from "../../../../src/layers/sql/engine/Writer.ts"
import { encodeCommand, replies } from "../../../../src/layers/sql/model/Messages.ts"
import type { Outcome, Proof, Statement, Work } from "../../../../src/layers/sql/model/Messages.ts"
import type { Value } from "../../../../src/layers/sql/model/Values.ts"
import type { Committed } from "../../../../src/services/StateMachine.ts"

export const timeMs = Date.UTC(2031, 0, 31, 23, 58, 59, 123)

export type Given = string | Statement

export const workOf = (given: ReadonlyArray<Given>, rest: Partial<Work> = {}): Work => ({
  timeMs,
  seed: Uint8Array.of(1),
  statements: given.map((sql) => typeof sql === "string" ? { sql, values: [] } : sql),
  ...rest
})

export const committedOf = (index: number, work: Work, proof: Proof, store?: Uint8Array): Committed => ({
  index,
  term: 1,
  command: encodeCommand({ _tag: "Write", work, proof }, store)
})

/** Returns the rows of the last statement, or the reason and the message of a failure. */
export const brief = (outcome: Outcome): unknown =>
  outcome._tag === "Failed"
    ? `${outcome.reason}: ${outcome.message}`
    : outcome._tag === "Done" || outcome._tag === "Rehearsed"
    ? outcome.results.at(-1)?.rows
    : outcome._tag

export class Copy {
  readonly path: string
  writer: Writer
  reader: Reader
  /** The index of the last command. */
  after = 0
  store: (index: number) => StoreReply = () => ({ isDone: true, reply: new Uint8Array() })

  constructor(path: string) {
    this.path = path
    this.writer = new Writer({ path, isFrozen: false })
    this.reader = new Reader({ path })
  }

  close(): void {
    this.reader.close()
    this.writer.close()
  }

  restart(): void {
    this.close()
    this.writer = new Writer({ path: this.path, isFrozen: false })
    this.reader = new Reader({ path: this.path })
  }

  apply(commands: ReadonlyArray<Committed>, trimTo = 0): ReadonlyArray<Outcome> {
    let progress = this.writer.apply(commands, this.after, trimTo)
    while (progress._tag === "Store") progress = this.writer.resume(this.store(progress.index))
    this.after = commands.at(-1)?.index ?? this.after
    return progress.replies.map(replies.decode)
  }

  /** Returns commands for the present schema. Like those of brief texts, they have no rehearsal. */
  commands(...works: ReadonlyArray<Work>): Array<Committed> {
    const { schema } = this.writer.state()
    return works.map((work, i) => committedOf(this.after + 1 + i, work, { schema, sqlite: 0 }))
  }

  commit(work: Work): Outcome {
    return this.apply(this.commands(work))[0] as Outcome
  }

  write(...given: ReadonlyArray<Given>): unknown {
    return brief(this.commit(workOf(given)))
  }

  migrate(sql: string): unknown {
    return brief(this.commit(workOf([{ sql, values: [], isScript: true }], { isMigration: true })))
  }

  rehearse(...given: ReadonlyArray<Given>): Outcome {
    return replies.decode(this.writer.rehearse(workOf(given)))
  }

  ask(sql: string, values: ReadonlyArray<Value> = []): ReturnType<Reader["read"]> {
    const { revision, schema } = this.writer.state()
    return this.reader.read({ sql, values }, revision, schema)
  }

  read(sql: string, values: ReadonlyArray<Value> = []): unknown {
    return brief(replies.decode(this.ask(sql, values).reply))
  }
}
