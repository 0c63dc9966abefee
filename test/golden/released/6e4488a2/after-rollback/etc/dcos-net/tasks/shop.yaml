{
  "tasks": [
    {
      "name": "shop",
      "addresses": [
        "10.9.0.1"
      ]
    }
  ]
}
