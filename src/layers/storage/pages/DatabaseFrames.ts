/**
 * Finds the frames of databases in the bytes of a snapshot (`SessionContent.ts`,
 * `NamedContent.ts`). It only chooses where bytes are stored, so content that it doesn't understand
 * stays in the snapshot's own file, and no mistake here can change a snapshot.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { databaseOf } from "../../../services/machine/MachineNames.ts"
import type { Part, Plan } from "./Cutter.ts"
import { runBytesMax } from "./Run.ts"
import { pageBytes } from "./Slots.ts"

export type Kind = "Plain" | "Pages"

/** Earlier versions can't read shared pages, and a downgrade is possible below this level. */
const sharingLevel = 5

const look = (bytes: number): Part<Kind> => ({ kind: "Plain", bytes, isWhole: true })
const skip = (bytes: number): Part<Kind> => ({ kind: "Plain", bytes, isWhole: false })

const decodeMachines = Schema.decodeOption(Schema.fromJsonString(Schema.Array(Schema.Struct({ name: Schema.String }))))

function* framesOf(isDatabase: boolean): Plan<Kind> {
  for (let bytes; (bytes = (yield look(4)).readUInt32BE()) > 0;) {
    yield isDatabase && bytes >= pageBytes && bytes <= runBytesMax
      ? { kind: "Pages", bytes, isWhole: true }
      : skip(bytes)
  }
}

/** Passes the head and the sessions. Returns false unless their level allows shared pages. */
function* beginning(): Plan<Kind, boolean> {
  yield skip((yield look(20)).readUInt32BE(16))
  const sessions = yield look(29)
  const hasLevel = sessions[0] === 3 || sessions[0] === 4
  if (!hasLevel || sessions.readUIntBE(1, 6) < sharingLevel) return false
  for (let left = sessions.readUInt32BE(25); left > 0; left--) yield skip((yield look(4)).readUInt32BE())
  return true
}

export function* plan(): Plan<Kind> {
  if (!(yield* beginning()) || (yield look(4)).toString("latin1") !== "tsm\x01") return
  const jsonBytes = (yield look(4)).readUInt32BE()
  if (jsonBytes > runBytesMax) return
  const machines = Option.getOrElse(decodeMachines((yield look(jsonBytes)).toString()), () => [])
  const areDatabases = [false, ...machines.map(({ name }) => databaseOf(name) !== undefined)]
  for (const isDatabase of areDatabases.slice(0, areDatabases.lastIndexOf(true) + 1)) yield* framesOf(isDatabase)
}
