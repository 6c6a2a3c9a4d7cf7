/** Tells a developer whose edit was refused how to start from scratch. */

/** `titan dev` sets this variable to the way to start from scratch, if it has created the data. */
export const variable = "TITAN_DEV_FRESH"
