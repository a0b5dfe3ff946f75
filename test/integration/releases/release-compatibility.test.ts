/**
 * Tests that the data directories of the latest release still load and serve their contents. The other fixtures in
 * `test/released` are in `release-compatibility.ci.test.ts`.
 */
import { useArchivedCluster } from '../../support/released/clusters.js';
import { testArchiveOfRelease070 } from '../../support/released/contents-0.7.0.js';

describe('the data directories of release 0.7.0', () => {
  testArchiveOfRelease070(useArchivedCluster('dd4cb750'));
});
