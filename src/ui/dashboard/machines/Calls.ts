/**
 * The requests of the page "Machines", which shows the user's state machines. A *procedure* is a
 * command or a query of such a machine.
 */
import { shellWord } from "../../../services/text/Wording.ts"
import { withEndpoint } from "../state/Endpoint.ts"
import { check, json, request, toFailure } from "../state/Requests.ts"
import { example, type Shape } from "./Shapes.ts"

export interface Procedure {
  readonly name: string
  readonly kind: "command" | "query"
  readonly role: string
  readonly hasKey: boolean
  readonly payload: Shape | null
  readonly success: Shape
  readonly error: Shape | null
}

export interface Description {
  readonly name: string
  readonly procedures: ReadonlyArray<Procedure>
}

const pathOf = (...names: ReadonlyArray<string>): string => ["v1/machines", ...names.map(encodeURIComponent)].join("/")

/**
 * Loads the description of a machine's procedures. Returns `undefined` if the leader knows none.
 * Throws `RequestFailed`.
 */
export const describeMachine = async (machine: string | undefined): Promise<Description | undefined> => {
  try {
    // A machine that runs alone, without the key-value store, has no name in the servers' statuses,
    // so `machine` is `undefined`. Ask the server for its name.
    const name = machine ?? (await json<{ machines: ReadonlyArray<{ name: string }> }>(pathOf())).machines[0]?.name
    return name === undefined ? undefined : await json<Description>(pathOf(name))
  } catch (error) {
    // The leader answers 404 for a machine without procedures, and 403 if the token may not see it.
    if ([403, 404].includes(toFailure(error).status)) return undefined
    throw error
  }
}

export interface Answer {
  /**
   * A `failure` is an error that the procedure's schema declares. A `problem` is any other error,
   * such as an invalid payload or an unreachable server.
   */
  readonly kind: "result" | "failure" | "problem"
  readonly text: string
}

/**
 * Runs a query. The payload is sent unchecked, because the server reports what is wrong with it.
 */
export const runQuery = async (machine: string, query: string, payload: string): Promise<Answer> => {
  try {
    const headers = { "content-type": "application/json" }
    // The server accepts `consistency` only for a query. So this request can't run a command, even
    // if a newer version of the machine has a command with this query's name.
    const path = `${pathOf(machine, query)}?consistency=linearizable`
    const response = await request(path, { method: "POST", headers, body: payload })
    const isFailure = response.headers.has("titan-failure")
    if (!isFailure) await check(response)
    return { kind: isFailure ? "failure" : "result", text: JSON.stringify(await response.json(), null, 2) }
  } catch (error) {
    return { kind: "problem", text: toFailure(error).reason }
  }
}

/** Returns a shell command that calls a procedure on the cluster whose servers are at `urls`. */
export const callLine = (machine: string, { name, payload }: Procedure, urls: ReadonlyArray<string>): string => {
  const words = [machine, name, ...(payload === null ? [] : [example(payload)])]
  // Append the flags separately, because `withEndpoint` would take a " -- " in the payload for the
  // end of the flags.
  return `titan machine call ${words.map(shellWord).join(" ")}${withEndpoint("", urls)}`
}
