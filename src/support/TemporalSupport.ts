/// <reference lib="esnext.temporal" />
/** Checks that the runtime has Temporal, with which schedules compute their time zones. */

/** Returns a problem if Node was built without Temporal, as it is in some container images. */
export const problem = (): string | undefined =>
  typeof Temporal === "undefined"
    ? "this build of Node has no Temporal, which Titan needs for time zones; " +
      "use a build that has it, such as the one from nodejs.org or the image node:26-slim"
    : undefined
