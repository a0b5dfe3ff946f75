/** Implements `cluster.ping()`. */
import { COORDINATION_GROUP } from '../../schema/routing.js';
import { cancelledError, onAbort } from './abort.js';
import { createRejecter } from './calls/async-stack.js';
import { Query } from './calls/query.js';
import type { ClusterConnection } from './connection.js';
import type { PingOptions } from './types.js';

/** No session has this id. */
const NO_SESSION = 0;

/**
 * Sends a keepalive for no session. It needs no permission, and the leader of every release reports the session as
 * expired only after a quorum has confirmed its leadership.
 */
export async function ping(connection: ClusterConnection, options: PingOptions | undefined): Promise<void> {
  const { timeout_ms, signal } = connection.checkCall(options);
  if (signal?.aborted) throw cancelledError('the call was cancelled before it was sent');
  let removeAbortListener = () => {};
  try {
    await new Promise<void>((resolve) => {
      const reject = createRejecter(resolve);
      const query = new Query(
        connection.queries,
        {
          node: '',
          group: COORDINATION_GROUP,
          needsLeader: true,
          followsRedirects: true,
          hasEffect: false,
          buildMessage: (correlation) => ({ kind: 'keepalive', correlation, session: NO_SESSION }),
          onResponse: () => resolve(),
          onFailure: (error) => (error.code === 'SESSION_EXPIRED' ? resolve() : reject(error)),
        },
        timeout_ms,
      );
      removeAbortListener = onAbort(signal, () => query.abandon('CANCELLED'));
    });
  } finally {
    removeAbortListener();
  }
}
