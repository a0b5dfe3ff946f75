/** The environment with which this process started, for the user's programs. The TUI changes `process.env`. */
export const INHERITED_ENVIRONMENT: Readonly<NodeJS.ProcessEnv> = { ...process.env };
