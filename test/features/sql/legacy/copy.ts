/** One server's database up to feature level 3, driven as the replica drives it. */
import { Authorizer } from "../../../../src/features/sql/engine/Authorizer.ts"
import { Connection } from "../../../../src/features/sql/engine/Connection.ts"
import { Reader } from "../../../../src/features/sql/engine/Reader.ts"
import { chunksAfter } from "../../../../src/features/sql/legacy/History.ts"
import { type StoreReply, Writer } from "../../../../src/features/sql/legacy/Writer.ts"
import type { Outcome, Proof, Work } from "../../../../src/features/sql/model/Messages.ts"
import { encodeCommand, replies } from "../../../../src/features/sql/model/Messages.ts"
import type { Value } from "../../../../src/features/sql/model/Values.ts"
import type { Committed } from "../../../../src/services/StateMachine.ts"
import { brief, type Given, workOf } from "../engine/work.ts"

export const committedOf = (index: number, work: Work, proof: Proof, store?: Uint8Array): Committed => ({
  index,
  term: 1,
  command: encodeCommand({ _tag: "Write", work, proof }, store)
})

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

  /** Returns commands for the present schema. */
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

  /** Runs statements in a command that fails after them. */
  takeBack(...given: ReadonlyArray<Given>): unknown {
    return this.write(...given, "select nothing")
  }

  get bytes(): number {
    return this.writer.state().bytes
  }

  chunksAfter(key: bigint): ReturnType<typeof chunksAfter> {
    const connection = new Connection(this.path, new Authorizer(false))
    using _ = connection.database
    return chunksAfter(connection, key, Infinity)
  }

  ask(sql: string, values: ReadonlyArray<Value> = []): ReturnType<Reader["read"]> {
    const { revision, schema } = this.writer.state()
    return this.reader.read({ sql, values }, revision, schema)
  }

  read(sql: string, values: ReadonlyArray<Value> = []): unknown {
    return brief(replies.decode(this.ask(sql, values).reply))
  }
}
