/**
 * Provides the words with which messages refer to a state machine that shares its log with the
 * key-value store.
 */

export interface Words {
  /** The kind and the name by which users know the machine. */
  readonly kind: string
  readonly name: string
  /**
   * Present for a machine that a server setting adds, such as a database. Holds the name of that
   * setting, and the word that messages use for the machine's commands.
   */
  readonly builtIn?: { readonly setting: string; readonly commands: string }
}

/**
 * Returns the words that messages use for a machine. It takes a name and not a machine, because
 * most messages are about a machine that this server lacks.
 */
export type WordsFor = (machine: string) => Words

/** Explains why a request to a dropped machine is refused. */
export const describeDropped = (name: string, index: number): string =>
  `the state machine ${name} was dropped at revision ${index}. Stop calling it. A new machine needs another name`

export const plainWords: WordsFor = (name) => ({ kind: "state machine", name })
