/** Separates the Node.js options of a local cluster's processes from those of the application that starts them. */

/** Yarn's Plug'n'Play adds these. Without them, Node.js cannot find Concord's own files and dependencies. */
const PNP_OPTION =
  /--(?:require|experimental-loader)[= ](?:"[^"]*\.pnp\.(?:cjs|loader\.mjs)"|\S*\.pnp\.(?:cjs|loader\.mjs)(?!\S))/g;

/**
 * Returns the environment for the supervisor, whose nodes inherit it. The application's loaders, preloads, debugger and
 * heap limits are not meant for them, and a loader would not even resolve in their working directories.
 */
export function withoutApplicationOptions(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return { ...environment, NODE_OPTIONS: environment['NODE_OPTIONS']?.match(PNP_OPTION)?.join(' ') };
}
