/** Names the way to declare a change, because each kind of machine accepts only its own. */
import type { VersionSchema } from "../interface/VersionSchemas.ts"
import * as KeyedCommands from "../keys/KeyedCommands.ts"
import { isJsonText } from "../state/StateContent.ts"

type Version = Pick<VersionSchema, "schemas">

const isMachine = ({ schemas }: Version): boolean => KeyedCommands.rule in schemas

/** Returns the call that joins this version and the next. A machine with its own state has none. */
export const callFor = (version: Version | undefined): string | undefined => {
  if (version?.schemas.state === undefined) return undefined
  if (isMachine(version)) return "Machine.upgrade(previous, next)"
  return isJsonText(version.schemas.state)
    ? "upgrade(previous, next) of titan-raft/promise"
    : "StateMachine.upgrade(previous, next)"
}

/** Names the function whose options have `isKnown` and the conversion of commands. */
export const optionsFor = (version: Version | undefined): string =>
  version !== undefined && isMachine(version) ? "Machine.make" : "upgrade"

/** Names a conversion as the program has written it. */
export const conversionFor = (version: Version, name: string): string =>
  name === "command" && isMachine(version) ? "convert" : name
