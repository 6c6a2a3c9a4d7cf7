/**
 * Supplies the names for error messages that advise a new version. `Machine`, `StateMachine` and
 * `titan-raft/promise` each have their own `upgrade`, and the advice must name the right one.
 */
import type { VersionSchema } from "../interface/VersionSchemas.ts"
import * as KeyedCommands from "../keys/KeyedCommands.ts"
import { isJsonText } from "../state/StateContent.ts"

type Version = Pick<VersionSchema, "schemas">

const isMachine = ({ schemas }: Version): boolean => KeyedCommands.rule in schemas

/**
 * Returns the call that adds a version to this machine, or `undefined` if the machine manages its
 * own state and so can't have versions.
 */
export const callFor = (version: Version | undefined): string | undefined => {
  if (version?.schemas.state === undefined) return undefined
  if (isMachine(version)) return "Machine.upgrade(previous, next)"
  return isJsonText(version.schemas.state)
    ? "upgrade(previous, next) of titan-raft/promise"
    : "StateMachine.upgrade(previous, next)"
}

/**
 * Returns the name of the function to which the user passes `isKnown` and the function that
 * converts commands to a new version.
 */
export const optionsFor = (version: Version | undefined): string =>
  version !== undefined && isMachine(version) ? "Machine.make" : "upgrade"

/**
 * Returns the name of the option in which the user passes the conversion function `name`. `Machine`
 * calls the conversion of commands `convert`, where the other APIs call it `command`.
 */
export const conversionFor = (version: Version, name: string): string =>
  name === "command" && isMachine(version) ? "convert" : name

/**
 * Advises a user who has edited handlers: `options` is the place for `sameHandlers`, and `next` the
 * call that declares the version with the number `number`.
 */
export const forEdit = (
  version: Version,
  number: number,
  edited: ReadonlyArray<string>
): Record<"next" | "options", string> => {
  const handlers = edited.map((tag) => `${tag}: /* the edited handler */`).join(", ")
  if (isMachine(version)) return { options: "the options of implement", next: `Machine.amend(Live, { ${handlers} })` }
  const next = `{ /* as in Live, and */ version: ${number}, ${handlers} }`
  const isPlain = version.schemas.state !== undefined && isJsonText(version.schemas.state)
  const call = isPlain ? `upgrade(Live, ${next}` : `StateMachine.upgrade(Live, StateMachine.make(${next})`
  return { options: "the machine, beside apply", next: `${call}, { isKnown: () => true })` }
}
