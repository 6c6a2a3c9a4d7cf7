/** Tells a developer whose edit was refused how to start from scratch. */

/** If `titan dev` has created the data, it sets this variable to advice on how to start afresh. */
export const variable = "TITAN_DEV_FRESH"
