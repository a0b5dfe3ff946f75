version: 1
name: files
description: A node catches up on the files that it missed, and repairs a corrupt copy from another node.
temp: true

steps:
  # ${folder} is the directory of this batch file.
  - name: A file is written to all three nodes
    run: put ${folder}/plain.txt old.txt --w all
    within: 20s
    expect: { field: result.missing, equals: [] }

  - name: While n3 is down, a second file is written and the first removed
    run: kill n3
  - run: put ${folder}/files.yaml docs/files.yaml @n1
    expect: { field: result.on, equals: [n1, n2] }
  - run: cat docs/files.yaml @n1
    capture: { text: result.text }
  - rm old.txt @n1

  - name: n3 restarts, fetches the new file, and forgets the removed one
    run: start n3
  - run: stat docs/files.yaml
    within: 20s
    expect: { field: result.on, equals: [n1, n2, n3] }
  - run: cat docs/files.yaml @n3
    expect:
      all:
        - { field: result.from, equals: n3 }
        - { field: result.text, equals: "${text}" }
  - run: cat old.txt @n3
    expect: { error: NO_SUCH_FILE }

  - name: A bit flips on the disk of n2, and a check finds it
    run: rot n2 docs/files.yaml
  - run: verify docs/files.yaml @n2
    expect: { field: result.0.bad, equals: 1 }

  - name: A read on n2 returns the correct bytes, and repairs the copy
    run: cat docs/files.yaml @n2
    expect:
      all:
        - { field: result.from, equals: n2 }
        - { field: result.text, equals: "${text}" }
  - run: verify docs/files.yaml @n2
    within: 5s
    expect: { field: result.0.bad, equals: 0 }
