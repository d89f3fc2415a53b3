# Runs a script for every state, and then for every park.

job "union" {
  input "states" {
    source = "states"
  }
  input "parks" {
    source = "parks"
  }

  split {
    union {
      over "states" {
        glob = "/*"
      }
      over "parks" {
        glob = "/*"
      }
    }
  }

  # A task sees a state or a park, and the other folder is empty.
  shell = "shopt -s nullglob; echo states/* parks/*"
}
