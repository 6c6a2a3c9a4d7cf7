/** The leader's side of its writer: the process, and the files that it works on. */
import * as Effect from "effect/Effect"
import { readFileSync } from "node:fs"
import type { Additions } from "../engine/Additions.ts"
import { answers, type Options, type Task, tasks } from "../engine/Writer.ts"
import { orUndefined } from "../model/Messages.ts"
import type { Copy } from "./Copy.ts"
import type { Files } from "./Files.ts"
import type { Host, HostError, MakeHost } from "./Host.ts"

const ends = ["", "-wal"]

/** The limit of calls without statements. Opening gets a further second for each MB of WAL. */
const briefMs = 10_000

export class WriterFiles {
  readonly #files: Files
  readonly #host: Host<"Writers">
  /** The name under which the writer opens the file. */
  readonly #name: string
  /** A writer that is `Worn` still ends its open transaction. */
  state: "Closed" | "Fresh" | "Worn" = "Closed"

  constructor(files: Files, makeHost: MakeHost, additions: Additions | undefined) {
    this.#files = files
    this.#name = `${files.path}-writer`
    this.#host = makeHost(() => ({ role: "Writers", options: { path: files.path, additions } }))
  }

  /** Gives the writer the applied state: the main file, and a copy of the server's WAL. */
  readonly open = Effect.fnUntraced(function*(this: WriterFiles, copy: Copy, options: Omit<Options, "path">) {
    const [files, path, { file }] = [this.#files, this.#name, copy]
    yield* this.close
    yield* files.unlink(path, ends)
    let walBytes = 0
    const copied = () => file.flush() ? files.fork(path, walBytes = file.walBytes) : Effect.die(new Error(file.problem))
    yield* Effect.acquireUseRelease(copy.hold, copied, Effect.sync)
    yield* this.#host.call("open", [{ ...options, path }], { limitMs: briefMs + walBytes / 1000 })
    // Another program that opened these names would copy uncommitted pages into the main file.
    yield* Effect.ignoreCause(files.unlink(path, ends))
    this.state = "Fresh"
  })

  /** Frees the room of the writer's WAL, and keeps the process. */
  readonly close: Effect.Effect<void, HostError> = Effect.suspend(() => {
    this.state = "Closed"
    return this.#host.call("close", [], { limitMs: briefMs })
  })

  wear(): void {
    if (this.state === "Fresh") this.state = "Worn"
  }

  /** Returns the answers to the first tasks. */
  run(
    all: ReadonlyArray<Task>,
    limitMs: number
  ): Effect.Effect<ReturnType<typeof answers.decode>["answers"], HostError> {
    return Effect.map(this.#host.call("run", [tasks.encode(all)], { limitMs }), (encoded) => {
      const ran = answers.decode(encoded)
      if (ran.isWorn) this.wear()
      return ran.answers
    })
  }

  readonly next: Effect.Effect<{ readonly part: Uint8Array; readonly hasMore: boolean }, HostError> = Effect.suspend(
    () => this.#host.call("next", [], { limitMs: briefMs })
  )

  /** The position of the task during which `run` has failed. */
  get position(): number {
    return orUndefined(() => new Uint32Array(new Uint8Array(readFileSync(`${this.#name}-task`)).buffer)[0]) ?? 0
  }

  /** Ends the process, and with it all that the log lacks. */
  readonly stop: Effect.Effect<void> = Effect.suspend(() => {
    this.state = "Closed"
    return Effect.andThen(this.#host.stop, Effect.ignoreCause(this.#files.unlink(this.#name, [...ends, "-task"])))
  })
}
