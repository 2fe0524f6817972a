PAGE = "docs/tasks/first-application.md"
AFTER = ["first_cluster"]
MACHINES = {"app-1": "10.9.0.5"}
