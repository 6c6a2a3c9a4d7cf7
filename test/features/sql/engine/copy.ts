/** A leader's writer and its file of pages, connected as in a server, but without waiting. */
import * as Fs from "node:fs"
import { Checkpointer } from "../../../../src/features/sql/engine/Checkpointer.ts"
import { Reader } from "../../../../src/features/sql/engine/Reader.ts"
import { answers, type Options, type Task, tasks, Writer } from "../../../../src/features/sql/engine/Writer.ts"
import type { Outcome, Version, Work } from "../../../../src/features/sql/model/Messages.ts"
import { encodeCommand, encodeWork, groups, replies } from "../../../../src/features/sql/model/Messages.ts"
import type { Value } from "../../../../src/features/sql/model/Values.ts"
import { firstPage } from "../../../../src/features/sql/pages/ChangedPages.ts"
import { ChangeHistory } from "../../../../src/features/sql/pages/ChangeHistory.ts"
import { PageFile, stamped } from "../../../../src/features/sql/pages/PageFile.ts"
import { PageLedger } from "../../../../src/features/sql/pages/PageLedger.ts"
import { applyStep, toStep } from "../../../../src/features/sql/server/replica/Rebuilding.ts"
import type { Committed } from "../../../../src/services/StateMachine.ts"
import { brief, type Given, workOf } from "./work.ts"

export type Chosen = Partial<Pick<Options, "bytesMax" | "isRecorded" | "isSeeded" | "isTimed">>

export class Copy {
  readonly path: string
  readonly ledger = new PageLedger()
  readonly history: ChangeHistory
  /** The commands so far. The first has the index 1. */
  readonly log: Array<Committed> = []
  readonly #chosen: Chosen
  file: PageFile
  reader: Reader
  #writer: Writer | undefined

  constructor(path: string, chosen: Chosen = {}) {
    this.path = path
    this.#chosen = chosen
    Fs.writeFileSync(path, stamped(firstPage(), this.ledger.stamp))
    this.history = new ChangeHistory(`${path}-changes`)
    this.file = new PageFile(path)
    this.reader = new Reader({ path })
  }

  flush(): void {
    if (!this.file.flush()) throw new Error(this.file.problem)
  }

  /** Ends the writer. The next write gets a new one. */
  cut(): void {
    this.#writer?.close()
    this.#writer = undefined
  }

  #closeFiles(): void {
    this.cut()
    this.reader.close()
    this.file.disconnect()
    this.file.closeDescriptors()
  }

  close(): void {
    this.#closeFiles()
    this.history.close()
  }

  restart(): void {
    this.flush()
    this.#closeFiles()
    this.file = new PageFile(this.path)
    this.reader = new Reader({ path: this.path })
  }

  checkpoint(): void {
    const checkpointer = new Checkpointer({ path: this.path, isInThread: true })
    checkpointer.run("passive")
    if (this.file.isWalShown) {
      checkpointer.run("truncate")
      this.file.reload()
    }
    checkpointer.close()
  }

  #openWriter(): Writer {
    const path = `${this.path}-writer`
    const { freePages, size } = this.ledger
    this.flush()
    Fs.linkSync(this.path, path)
    Fs.writeFileSync(`${path}-wal`, Fs.readFileSync(`${this.path}-wal`).subarray(0, this.file.walBytes))
    const usual = { bytesMax: Infinity, isRecorded: true, isSeeded: false, isTimed: false }
    const writer = new Writer({ ...usual, ...this.#chosen, path, size, freePages })
    for (const end of ["", "-wal"]) Fs.rmSync(path + end)
    return writer
  }

  /** Appends a part to the log and applies it. Returns the reply, if the part has one. */
  #append(base: Version, part: Uint8Array): Uint8Array | undefined {
    const index = this.log.length + 1
    const committed = { index, term: 1, command: encodeCommand({ _tag: "Pages", base, serial: index, part }) }
    const step = toStep(committed, committed.command)
    const misfit = step && this.ledger.misfit(base, step.part, step.patches)
    if (step === undefined || misfit !== undefined) throw new Error(`the part does not fit: ${misfit}`)
    this.log.push(committed)
    this.history.addAll(index, applyStep(step, this.ledger, (change) => change(this.file)))
    return step.part.end?.reply
  }

  /** Runs a task or a group. The leader gives it up if it has more than `partsMax` parts. */
  run(work: Work | Array<Work>, task: Omit<Task, "work"> = {}, partsMax = Infinity): Outcome {
    const writer = this.#writer ??= this.#openWriter()
    const encoded = Array.isArray(work) ? groups.encode(work.map(encodeWork)) : encodeWork(work)
    const [answer] = answers.decode(writer.run(tasks.encode([{ ...task, work: encoded }]))).answers
    if (answer?._tag !== "Committed") return replies.decode(answer?.reply ?? new Uint8Array())
    let reply = this.#append(this.ledger.version, answer.part)
    for (let count = 1; reply === undefined && count < partsMax; count++) {
      reply = this.#append({ term: 1, serial: this.log.length }, writer.next().part)
    }
    if (reply === undefined) this.cut()
    return reply === undefined ? { _tag: "Again" } : replies.decode(reply)
  }

  commit(work: Work): Outcome {
    return this.run(work)
  }

  write(...given: ReadonlyArray<Given>): unknown {
    return brief(this.run(workOf(given)))
  }

  migrate(sql: string): unknown {
    return brief(this.run(workOf([{ sql, values: [], isScript: true }], { isMigration: true })))
  }

  ask(sql: string, values: ReadonlyArray<Value> = []): ReturnType<Reader["read"]> {
    this.flush()
    return this.reader.read({ sql, values }, this.ledger.revision, this.file.schema)
  }

  read(sql: string, values: ReadonlyArray<Value> = []): unknown {
    return brief(replies.decode(this.ask(sql, values).reply))
  }

  /** The index of the last command. */
  get after(): number {
    return this.log.length
  }

  get bytes(): number {
    return this.ledger.usedBytes
  }

  chunksAfter(key: bigint): ReturnType<ChangeHistory["chunksAfter"]> {
    return this.history.chunksAfter(key, Infinity)
  }
}
