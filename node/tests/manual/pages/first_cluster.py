PAGE = "docs/tasks/first-cluster.md"
HAS_ELECTIONS = True
