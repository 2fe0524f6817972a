mock_provider "aws" {
  source = "../../mocks"
}

run "given" {
  command = plan
  variables {
    learners = { max = 50000 }
    vpc      = { id = "vpc-1", node_subnet_ids = ["subnet-a", "subnet-b", "subnet-c"], balancer_subnet_ids = ["subnet-d", "subnet-e", "subnet-f"], route_table_id = "rtb-1", create_endpoints = false }
  }
  override_data {
    target = data.aws_ami.image_id
    values = { architecture = "x86_64" }
  }
  override_data {
    target = data.aws_ec2_instance_type_offerings.voter
    values = { locations = ["us-east-1a"] }
  }
}
