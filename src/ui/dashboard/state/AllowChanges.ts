/**
 * Provides the state of the header's checkbox "Allow changes" to all components. The dashboard is
 * read-only until the user ticks it, separately in each browser tab.
 */
import { createContext } from "preact"
import { useContext } from "preact/hooks"

export interface Changes {
  readonly isEnabled: boolean
  /** True if the user's access token may not make these changes, so the checkbox doesn't help. */
  readonly isRefused?: boolean
  readonly enable: (isEnabled: boolean) => void
}

const Context = createContext<Changes>({ isEnabled: false, enable: () => undefined })

export const ChangesProvider = Context.Provider

/** Returns the reason for a disabled button. `hint` says how to allow changes. */
export const whyDisabled = ({ isRefused }: Changes, hint: string): string =>
  isRefused === true ? "Your token may not change this." : hint

/** Returns the setting. Unless `isEnabled`, a component must disable its buttons and say why. */
export const useChanges = (): Changes => useContext(Context)
