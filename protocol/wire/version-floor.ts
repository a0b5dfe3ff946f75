/** The oldest log entry version that a running node must support. Other nodes and clients refuse an older node. */
export const OLDEST_PEER_ENTRY_VERSION = 10;
/** The release that introduced `OLDEST_PEER_ENTRY_VERSION`. */
export const OLDEST_PEER_RELEASE = '0.10.0';
