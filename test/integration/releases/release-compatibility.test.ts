/**
 * Tests that the data directories of the latest release still load and serve their contents. The other fixtures in
 * `test/released` are in `release-compatibility.ci.test.ts`.
 */
import { useArchivedCluster } from '../../support/released/clusters.js';
import { testContentsOfRelease080 } from '../../support/released/contents-0.8.0.js';

describe('the data directories of release 0.8.0', () => {
  testContentsOfRelease080(useArchivedCluster('7f0f4a0f'));
});
