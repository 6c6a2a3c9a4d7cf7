/**
 * Reads the keys of semaphores. Those of holders are `…/5/holding/2/ID`, for 2 of 5 permits. Those
 * of waiters have `waiting`.
 */

/** Returns the number of permits that a program has or needs. */
export const takenBy = (key: string): number => Number(key.split("/").at(-2))

export const isHolder = ({ key }: { readonly key: string }): boolean => key.split("/").at(-3) === "holding"
