/** Reads the leaders of applications' elections. An election has no state except the lock with its name. */
import { ELECTION_SERVICE } from '../../../protocol/schema/services/elections.js';
import type { ChangeFeed } from '../../engine/change-feed.js';
import { encodeTyped } from '../../engine/encoded.js';
import { NULL_VALUE } from '../../engine/fast-codec.js';
import { type GroupService, type Handlers, result } from '../../engine/service.js';
import type { ClusterLockService } from './locks.js';
import type { ClientNameLookup } from './rejections.js';

export class ElectionService implements GroupService<typeof ELECTION_SERVICE> {
  readonly declaration = ELECTION_SERVICE;
  readonly handlers: Handlers<typeof ELECTION_SERVICE>;
  readonly changes: ChangeFeed;

  constructor(locks: ClusterLockService, clientOf: ClientNameLookup) {
    this.changes = locks.tokenChanges;
    this.handlers = {
      'election.leader': ({ election }) => {
        const hold = locks.exclusiveHoldOf(election);
        return result(hold ? encodeTyped([hold.lock.token, clientOf(hold.owner.session), hold.note]) : NULL_VALUE);
      },
    };
  }
}
