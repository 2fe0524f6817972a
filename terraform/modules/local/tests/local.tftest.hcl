run "settings_are_merged_key_by_key" {
  command = plan
  variables {
    meridian  = "/bin/sh"
    directory = "unused"
    regions   = { a = { number = 1, voters = 1 }, b = { number = 2, voters = 1 }, c = { number = 3, voters = 1 } }
    settings  = { drain = {}, listen = { sdk_grpc = "0.0.0.0:7404" } }
  }
  assert {
    condition     = alltrue([for it in module.configuration.voters : it.drain.window_ms == 2000 && it.listen.admin == "127.0.0.1:7403" && lookup(it.listen, "sdk_grpc", "") == "0.0.0.0:7404"])
    error_message = "the module's settings and the operator's are both there"
  }
}
