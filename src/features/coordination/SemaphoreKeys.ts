/**
 * Parses the keys of semaphores. A program that holds 2 of 5 permits has the key
 * `…/5/holding/2/ID`. While it waits for them, its key is `…/5/waiting/2/ID`.
 */

/** Returns the number of permits that a program has or needs. */
export const takenBy = (key: string): number => Number(key.split("/").at(-2))

export const isHolder = ({ key }: { readonly key: string }): boolean => key.split("/").at(-3) === "holding"
