/** The replication factor and zone names, as the settings, the cluster map and the CLI accept them. */

export const REPLICAS_DEFAULT = 3;
export const REPLICAS_MAX = 9;

/** Matches Kubernetes label values, so that `topology.kubernetes.io/zone` can be used as it is. */
export const ZONE = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$/;
export const ZONE_RULE = '1 to 63 letters, digits, dots, underscores or hyphens, starting with a letter or digit';
export const ZONE_LENGTH_MAX = 63;
