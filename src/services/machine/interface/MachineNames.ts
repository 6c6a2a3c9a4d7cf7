/** Names the state machines beside the store in messages. Users know some of them as databases. */

/** The names of the state machines of SQL databases begin with this. */
const databasePrefix = "sql."

/** Returns the name of the database that a state machine is, if it is one. */
export const databaseOf = (machine: string): string | undefined =>
  machine.startsWith(databasePrefix) ? machine.slice(databasePrefix.length) : undefined

/** Returns the words for a machine: "database" and "shop" for `sql.shop`. */
export const wordsFor = (machine: string): { readonly kind: string; readonly name: string } => {
  const name = databaseOf(machine)
  return name === undefined ? { kind: "state machine", name: machine } : { kind: "database", name }
}

/** Says how a server gets a database. */
export const databaseSetting = (name: string): string => `--database ${name}, or ${name} in the option databases`
